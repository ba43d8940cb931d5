/* TLS 1.3 with an external pre-shared key (RFC 8446 section 2.2): see include/ctls_psk.h. */
#include "ctls_psk.h"
#include "tls.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <string.h>

struct shared_keys {
    size_t chosen;
    size_t count;
    struct {
        uint8_t identity[CTLS_PSK_BYTES];
        uint8_t key[CTLS_PSK_BYTES];
    } keys[];
};

struct ctls_psk {
    SSL *ssl;
    struct shared_keys *keys;
};

/* Where a connection of OpenSSL has its keys. */
static int keys_index = -1;

static void keys_index_create(void) { keys_index = SSL_get_ex_new_index(0, NULL, NULL, NULL, NULL); }

static SSL_SESSION *session_of_key(SSL *ssl, const uint8_t *key) {
    static const unsigned char aes_128_gcm_sha256[] = {0x13, 0x01};
    const SSL_CIPHER *cipher = SSL_CIPHER_find(ssl, aes_128_gcm_sha256);
    SSL_SESSION *made = SSL_SESSION_new();
    if (made != NULL && cipher != NULL && SSL_SESSION_set1_master_key(made, key, CTLS_PSK_BYTES) == 1 &&
        SSL_SESSION_set_cipher(made, cipher) == 1 && SSL_SESSION_set_protocol_version(made, TLS1_3_VERSION) == 1) {
        return made;
    }
    SSL_SESSION_free(made);
    return NULL;
}

static int offer_key(SSL *ssl, const EVP_MD *digest, const unsigned char **identity, size_t *length, SSL_SESSION **offered) {
    (void)digest;
    const struct shared_keys *shared = SSL_get_ex_data(ssl, keys_index);
    *identity = shared->keys[0].identity;
    *length = CTLS_PSK_BYTES;
    *offered = session_of_key(ssl, shared->keys[0].key);
    return *offered != NULL;
}

/* After an unknown identity, a server without a certificate fails the handshake. */
static int find_key(SSL *ssl, const unsigned char *identity, size_t length, SSL_SESSION **found) {
    struct shared_keys *shared = SSL_get_ex_data(ssl, keys_index);
    *found = NULL;
    for (size_t index = 0; index < shared->count && length == CTLS_PSK_BYTES && *found == NULL; index++) {
        if (CRYPTO_memcmp(identity, shared->keys[index].identity, length) != 0) continue;
        shared->chosen = index;
        *found = session_of_key(ssl, shared->keys[index].key);
    }
    return 1;
}

void shared_keys_free(struct shared_keys *keys) {
    if (keys != NULL) OPENSSL_clear_free(keys, sizeof *keys + keys->count * sizeof keys->keys[0]);
}

/* Gives the connection a copy of the keys, which the caller frees after it. NULL on failure. */
static struct shared_keys *shared_keys_attach(SSL *ssl, const uint8_t *keys, size_t count) {
    static CRYPTO_ONCE once = CRYPTO_ONCE_STATIC_INIT;
    if (count == 0 || CRYPTO_THREAD_run_once(&once, keys_index_create) != 1 || keys_index < 0) return NULL;
    struct shared_keys *shared = OPENSSL_zalloc(sizeof *shared + count * sizeof shared->keys[0]);
    if (shared == NULL) return NULL;
    shared->count = count;
    memcpy(shared->keys, keys, count * sizeof shared->keys[0]);
    if (SSL_set_ex_data(ssl, keys_index, shared) != 1) {
        shared_keys_free(shared);
        return NULL;
    }
    /* Without the key exchange, the pre-shared key would decrypt a capture. The system's configuration may allow that. */
    SSL_clear_options(ssl, SSL_OP_ALLOW_NO_DHE_KEX);
    SSL_set_psk_use_session_callback(ssl, offer_key);
    SSL_set_psk_find_session_callback(ssl, find_key);
    return shared;
}

void ctls_session_offer_link(ctls_session *session, const uint8_t *keys, size_t count) {
    if (session->offers_link) return;
    session->offers_link = true;
    session->shared_keys = shared_keys_attach(session->ssl, keys, count);
    if (session->context->is_server) return;
    /* A server would prefer a kept ticket to the key. */
    if (session->shared_keys != NULL) (void)SSL_set_session(session->ssl, NULL);
    /* If this fails, the client offers HTTP/1.1 alone. */
    (void)SSL_set_alpn_protos(session->ssl, (const unsigned char *)ALPN_NODE, sizeof ALPN_NODE - 1);
}

static SSL_CTX *context;

static void context_create(void) {
    SSL_CTX *made = SSL_CTX_new(TLS_method());
    if (made == NULL || SSL_CTX_set_min_proto_version(made, TLS1_3_VERSION) != 1 || SSL_CTX_set_max_proto_version(made, 0) != 1 ||
        SSL_CTX_set_ciphersuites(made, "TLS_AES_128_GCM_SHA256") != 1 || SSL_CTX_set_num_tickets(made, 0) != 1) {
        SSL_CTX_free(made);
        return;
    }
    SSL_CTX_set_session_cache_mode(made, SSL_SESS_CACHE_OFF);
    context = made;
}

ctls_psk *ctls_psk_create(bool is_server, const uint8_t *keys, size_t count) {
    static CRYPTO_ONCE once = CRYPTO_ONCE_STATIC_INIT;
    if (count == 0 || CRYPTO_THREAD_run_once(&once, context_create) != 1 || context == NULL) return NULL;
    ctls_psk *session = OPENSSL_zalloc(sizeof *session);
    if (session == NULL) return NULL;
    session->ssl = SSL_new(context);
    if (session->ssl != NULL) SSL_set_bio(session->ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    if (session->ssl != NULL) session->keys = shared_keys_attach(session->ssl, keys, count);
    if (session->keys == NULL || SSL_get_rbio(session->ssl) == NULL || SSL_get_wbio(session->ssl) == NULL) {
        ctls_psk_free(session);
        return NULL;
    }
    if (is_server) {
        SSL_set_accept_state(session->ssl);
    } else {
        /* No CA is trusted, so a server that shows a certificate instead of the key fails. */
        SSL_set_verify(session->ssl, SSL_VERIFY_PEER, NULL);
        SSL_set_connect_state(session->ssl);
    }
    return session;
}

void ctls_psk_free(ctls_psk *session) {
    SSL_free(session->ssl);
    ERR_clear_error();
    shared_keys_free(session->keys);
    OPENSSL_free(session);
}

long ctls_psk_proven_key(const ctls_psk *session) {
    return SSL_is_init_finished(session->ssl) && SSL_session_reused(session->ssl) == 1 ? (long)session->keys->chosen : -1;
}

bool ctls_psk_feed(ctls_psk *session, const uint8_t *bytes, size_t length) {
    size_t taken = 0;
    return length == 0 || (BIO_write_ex(SSL_get_rbio(session->ssl), bytes, length, &taken) == 1 && taken == length);
}

long ctls_psk_read(ctls_psk *session, uint8_t *bytes, size_t length) {
    size_t got = 0;
    ERR_clear_error();
    int returned = SSL_read_ex(session->ssl, bytes, length, &got);
    if (returned == 1) return ctls_psk_proven_key(session) >= 0 ? (long)got : -1;
    bool needs_input = SSL_get_error(session->ssl, returned) == SSL_ERROR_WANT_READ;
    ERR_clear_error();
    return needs_input ? 0 : -1;
}

bool ctls_psk_write(ctls_psk *session, const uint8_t *bytes, size_t length) {
    size_t taken = 0;
    bool is_written = ctls_psk_proven_key(session) >= 0 && SSL_write_ex(session->ssl, bytes, length, &taken) == 1;
    ERR_clear_error();
    return is_written;
}

size_t ctls_psk_pending(const ctls_psk *session) { return BIO_ctrl_pending(SSL_get_wbio(session->ssl)); }

size_t ctls_psk_drain(ctls_psk *session, uint8_t *bytes, size_t length) {
    size_t got = 0;
    return length > 0 && BIO_read_ex(SSL_get_wbio(session->ssl), bytes, length, &got) == 1 ? got : 0;
}
