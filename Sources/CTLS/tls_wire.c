/* A session's way to the network: an OpenSSL BIO that reads bytes which the caller lends, and writes through a callback. */
#include "tls.h"

#include <string.h>

static int wire_read(BIO *bio, char *out, size_t size, size_t *got) {
    ctls_session *session = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    *got = size < session->input_length ? size : session->input_length;
    if (*got == 0) {
        if (!session->input_ended) BIO_set_retry_read(bio);
        return 0;
    }
    memcpy(out, session->input, *got);
    session->input += *got;
    session->input_length -= *got;
    return 1;
}

static int wire_write(BIO *bio, const char *bytes, size_t length, size_t *taken) {
    const ctls_session *session = BIO_get_data(bio);
    session->sink(session->sink_user, (const uint8_t *)bytes, length);
    *taken = length;
    return 1;
}

static long wire_control(BIO *bio, int command, long number, void *pointer) {
    (void)number;
    (void)pointer;
    const ctls_session *session = BIO_get_data(bio);
    if (command == BIO_CTRL_EOF) return session->input_ended && session->input_length == 0;
    return command == BIO_CTRL_FLUSH;
}

static BIO_METHOD *method;

static void method_create(void) {
    method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "wire");
    if (method == NULL) return;
    BIO_meth_set_read_ex(method, wire_read);
    BIO_meth_set_write_ex(method, wire_write);
    BIO_meth_set_ctrl(method, wire_control);
}

bool wire_attach(ctls_session *session) {
    static CRYPTO_ONCE once = CRYPTO_ONCE_STATIC_INIT;
    BIO *bio = CRYPTO_THREAD_run_once(&once, method_create) == 1 && method != NULL ? BIO_new(method) : NULL;
    if (bio == NULL) return false;
    BIO_set_data(bio, session);
    BIO_set_init(bio, 1);
    SSL_set0_rbio(session->ssl, bio);
    return true;
}

size_t ctls_session_lend(ctls_session *session, const uint8_t *bytes, size_t length) {
    size_t unread = session->input_length;
    session->input = bytes;
    session->input_length = length;
    return unread;
}

void ctls_session_end_input(ctls_session *session) { session->input_ended = true; }

void ctls_session_leave_socket(ctls_session *session, ctls_sink sink, void *user) {
    session->sink = sink;
    session->sink_user = user;
    BIO *bio = SSL_get_rbio(session->ssl);
    BIO_up_ref(bio);
    SSL_set0_wbio(session->ssl, bio);
}
