/* What the files of TLS share: see include/ctls_tls.h. */
#ifndef CTLS_TLS_INTERNAL_H
#define CTLS_TLS_INTERNAL_H

#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include "ctls_tls.h"

#include <openssl/ssl.h>

/* RFC 1035 section 3.1. */
#define HOST_BYTES_MAX 255
/* Hosts for which a client keeps a session. */
#define KEPT_SESSIONS_MAX 16
/* Tickets that a client of TLS 1.3 gets with a handshake. Each costs a twentieth of a full one, and whoever resumes gets the next. */
#define TICKETS_EACH 1

struct ctls_pair {
    X509 *certificate;
    EVP_PKEY *key;
    STACK_OF(X509) *chain;
};

struct kept_session {
    char *name;
    SSL_SESSION *session;
};

struct ctls_context {
    SSL_CTX *library;
    bool is_server;
    bool trusts_everyone;
    BIO *unread_authorities; /* NULL: none, or they are in the store */
    X509_STORE *hashed_folder; /* the system's; NULL unless its bundle is trusted */
    ctls_chooser chooser; /* NULL: every client gets the context's own certificate */
    void *chooser_user;
    unsigned char ticket_keys[CTLS_TICKET_KEYS_MAX][CTLS_TICKET_KEY_BYTES];
    size_t ticket_keys_count;
    EVP_CIPHER *ticket_cipher; /* looked up once: by name it costs more than it encrypts */
    struct kept_session kept[KEPT_SESSIONS_MAX];
    size_t kept_next;
};

struct ctls_session {
    SSL *ssl;
    ctls_context *context;
    char *name; /* client: the server's name; NULL: none */
    char *text; /* why it broke; NULL: it did not */
    const uint8_t *input; /* what is left of the lent bytes */
    size_t input_length;
    bool input_ended;
    ctls_sink sink;
    void *sink_user;
    bool is_established;
    bool offers_http2;
    bool offers_link;
    bool offers_zero_copy;
    bool takes_any_protocol;
    bool has_chosen_pair; /* the context's own certificate has been replaced */
    struct shared_keys *shared_keys; /* NULL: only certificates prove a peer */
    bool finish_waits; /* the alert of the end waits for room in the socket */
};

/* The protocols of ALPN, by preference. Without HTTP/2, the list begins ALPN_HTTP2_BYTES later. */
#define ALPN_PROTOCOLS ((const unsigned char *)"\002h2\010http/1.1")
#define ALPN_HTTP2_BYTES 3u
#define ALPN_BYTES 12u
/* What a node offers to another one. */
#define ALPN_NODE "\013" CTLS_LINK_PROTOCOL "\010http/1.1"
/* What an agent offers on a data connection that may leave TLS. */
#define ALPN_ZERO_COPY "\020" CTLS_ZERO_COPY_PROTOCOL "\010http/1.1"

/* A socket that the kernel encrypts can never leave TLS. */
static inline void kernel_tls_forbid(SSL *ssl) {
#ifdef SSL_OP_ENABLE_KTLS
    SSL_clear_options(ssl, SSL_OP_ENABLE_KTLS);
#else
    (void)ssl;
#endif
}

/* Wipes and frees them (psk.c). */
void shared_keys_free(struct shared_keys *keys);

/* Lets the session read lent bytes (tls_wire.c). False: no memory. */
bool wire_attach(ctls_session *session);

/* The session that a client may resume with the host, or NULL. */
SSL_SESSION *context_kept_session(const ctls_context *context, const char *name);

#endif
