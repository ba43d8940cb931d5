/* ctls_tls: TLS 1.2 and 1.3 on a non-blocking socket, by OpenSSL.
 *
 * Why this shape: the caller receives and sends, so that many records share one system call. Only the handshake is written
 * straight to the socket, because OpenSSL can then hand its keys to a kernel that knows TLS. Nothing here waits.
 *
 * A context is what many connections share: certificates, whom to trust, the keys of tickets. A session is one connection.
 * Invariants: a context outlives its sessions; one thread at a time uses a context and its sessions; PEM bytes are the
 * caller's and are not kept.
 */
#ifndef CTLS_TLS_H
#define CTLS_TLS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Overwrites secret bytes in a way that the compiler does not leave out. */
void ctls_wipe(void *bytes, size_t length);
/* Compares bytes, and not in constant time. */
bool ctls_is_copy(const uint8_t *one, const uint8_t *other, size_t length);

/* Lets the library read its files and take its memory and randomness now, before files are out of reach. */
void ctls_tls_prepare(void);
/* Replaces OpenSSL's allocator. Does nothing once OpenSSL has been used. */
void ctls_reuse_record_buffers(void);

/* ---- Contexts ---------------------------------------------------------------------------------------------------- */

typedef struct ctls_context ctls_context;
typedef struct ctls_session ctls_session;

/* What was wrong with what a context was given, for people. */
enum ctls_part {
    CTLS_PART_LIBRARY = 0, /* OpenSSL itself, or no memory */
    CTLS_PART_CERTIFICATE = 1,
    CTLS_PART_KEY = 2,
    CTLS_PART_AUTHORITIES = 3,
};
#define CTLS_TEXT_BYTES 256
struct ctls_fault {
    uint32_t part; /* enum ctls_part */
    char text[CTLS_TEXT_BYTES];
};

/* A context for servers or for clients that trusts nobody and has no certificate. NULL: `fault` says why. */
ctls_context *ctls_context_create(bool is_server, struct ctls_fault *fault);
void ctls_context_free(ctls_context *context);

/* A parsed certificate with its chain and its private key. Contexts and sessions keep what they use of it. */
typedef struct ctls_pair ctls_pair;

/* Parses a certificate (PEM, its chain behind it) and its private key (PEM, without a passphrase). NULL: `fault` says why. */
ctls_pair *ctls_pair_read(const uint8_t *certificate, size_t certificate_length, const uint8_t *key, size_t key_length,
                          struct ctls_fault *fault);
void ctls_pair_free(ctls_pair *pair);

/* Write the certificate's alternative DNS names, or its common name, each with a space behind it. They leave out what can't be a
 * host name or does not fit, and return the number of bytes. */
size_t ctls_pair_host_names(const ctls_pair *pair, uint8_t *text, size_t size);
size_t ctls_pair_common_name(const ctls_pair *pair, uint8_t *text, size_t size);

/* In seconds since 1970. */
struct ctls_validity {
    int64_t not_before, not_after;
};
/* The certificate's own, or that of the first one to expire among it and its chain. */
struct ctls_validity ctls_pair_validity(const ctls_pair *pair, bool includes_chain);

/* Makes the pair the context's own. False: the system's policy refuses it, for example for a short key. */
bool ctls_context_use(ctls_context *context, const ctls_pair *pair, struct ctls_fault *fault);

/* Called during a server's handshake. `host` is in lower case, or NULL if the client names no valid one. Unless the chooser calls
 * ctls_session_use, the client gets the context's own pair. False fails the handshake. */
typedef bool (*ctls_chooser)(void *user, ctls_session *session, const char *host);
void ctls_context_choose_with(ctls_context *context, ctls_chooser chooser, void *user);
/* Offers the pair instead of the context's. Of several pairs with the same kind of key, the last one counts. */
bool ctls_session_use(ctls_session *session, const ctls_pair *pair);

/* Trusts the certificates (PEM) and, through them, what they signed. For a server: from now on its clients must have one
 * that they signed. */
bool ctls_context_trust(ctls_context *context, const uint8_t *authorities, size_t length, struct ctls_fault *fault);
/* The same for a client, but they are parsed only when a server first shows a certificate. Unreadable ones are not trusted. */
bool ctls_context_trust_later(ctls_context *context, const uint8_t *authorities, size_t length, struct ctls_fault *fault);
/* Where systems keep the certificates of public authorities in one file, the likeliest first; NULL behind the last. */
const char *ctls_system_bundle(size_t index);
/* Trusts what the system does (clients only). A handshake looks the root up in the system's hashed folder. It parses the bundle
 * if that fails, if the bundle lacks exactly that root, or if the bundle has `TRUSTED CERTIFICATE` blocks. */
bool ctls_context_trust_system(ctls_context *context, struct ctls_fault *fault);
/* Clients only: takes any certificate of any name. */
void ctls_context_trust_everyone(ctls_context *context);
/* Clients only: also accepts old versions, ciphers and keys, and an end without close_notify. */
void ctls_context_accept_legacy(ctls_context *context);

/* Servers only: accepts the protocol acme-tls/1 (RFC 8737) and no other. */
void ctls_context_only_challenges(ctls_context *context);

/* Speaks TLS 1.2 and nothing newer from now on. */
bool ctls_context_limit_to_1_2(ctls_context *context);

/* Sessions are resumed only by servers with the same 32 bytes here. */
#define CTLS_IDENTITY_BYTES 32
void ctls_context_identity(ctls_context *context, const uint8_t *identity);

/* The keys of a server's tickets: the first one makes new ones, the others still open old ones. None: no tickets. */
#define CTLS_TICKET_KEY_BYTES 80
#define CTLS_TICKET_KEYS_MAX 4
void ctls_context_ticket_keys(ctls_context *context, const uint8_t *keys, size_t count);

/* ---- Sessions ---------------------------------------------------------------------------------------------------- */

/* What a call came to when it is below 0. */
enum ctls_result {
    CTLS_WANTS_READ = -1,  /* call again with more received bytes */
    CTLS_WANTS_WRITE = -2, /* call again, with at least the same bytes, when the socket is writable */
    CTLS_ENDED = -3,       /* the peer said that nothing more comes (close_notify) */
    CTLS_TRUNCATED = -4,   /* the peer's bytes ended without its having said so */
    CTLS_RESET = -5,       /* the connection was reset */
    CTLS_FAILED = -6,      /* the session is broken: ctls_session_text says why */
    CTLS_PLAIN_HTTP = -7,  /* the same: the client speaks HTTP without TLS */
};

/* A session over a connected socket, which stays the caller's. `name` (clients, may be NULL): the server's host name, or its
 * address as text; it is told to the server, and the server's certificate must be for it unless everyone is trusted.
 * NULL: no memory. */
ctls_session *ctls_session_create(ctls_context *context, int descriptor, const char *name);
void ctls_session_free(ctls_session *session);

/* Lends received bytes to the calls that follow, in place of those lent before. Returns how many of those were not read. */
size_t ctls_session_lend(ctls_session *session, const uint8_t *bytes, size_t length);
/* No more bytes will be received. */
void ctls_session_end_input(ctls_session *session);
/* From now on, records go to the sink, which takes all of them. The socket is not used again. */
typedef void (*ctls_sink)(void *user, const uint8_t *bytes, size_t length);
void ctls_session_leave_socket(ctls_session *session, ctls_sink sink, void *user);

/* Offers HTTP/2 before HTTP/1.1 (ALPN). Call it before the handshake. */
void ctls_session_offer_http2(ctls_session *session);

/* Servers only: the bytes are a service's, so a client may name protocols other than HTTP. Call it before the handshake. */
void ctls_session_take_any_protocol(ctls_session *session);

#define CTLS_ZERO_COPY_PROTOCOL "piko-zero-copy/1"

/* Offers that protocol before HTTP/1.1. If both sides do, neither uses kernel TLS. Call it before the handshake. */
void ctls_session_offer_zero_copy(ctls_session *session);

#define CTLS_LINK_PROTOCOL "piko-link/1"
#define CTLS_BINDING_BYTES 32

/* Offers a link between nodes before HTTP (ALPN). Call it before the handshake. `keys` holds `count` pre-shared keys as in ctls_psk.h,
 * and may be empty. A client offers the first. If the server does not know it, the handshake goes on with certificates. */
void ctls_session_offer_link(ctls_session *session, const uint8_t *keys, size_t count);

/* Writes CTLS_BINDING_BYTES that only the two ends of this connection know (RFC 9266). False before TLS 1.3. */
bool ctls_session_binding(ctls_session *session, uint8_t *binding);
/* Goes on with the handshake: 0 when it is done, or enum ctls_result. */
int ctls_session_handshake(ctls_session *session);
/* Reads up to `length` bytes: how many (more than 0), or enum ctls_result. */
long ctls_session_read(ctls_session *session, uint8_t *bytes, size_t length);
/* Writes a part of the bytes, a record at most: how many (more than 0), or enum ctls_result. */
long ctls_session_write(ctls_session *session, const uint8_t *bytes, size_t length);
/* Makes the next write change the sending key first (RFC 8446 section 4.6.3). False: not now, or never with this connection. */
bool ctls_session_renew_key(ctls_session *session);
/* Tells the peer that nothing more comes: 0, or enum ctls_result. Reading goes on. */
int ctls_session_finish(ctls_session *session);

/* Why it is broken; "" when it is not. */
const char *ctls_session_text(const ctls_session *session);
/* What was agreed upon: "TLSv1.3", the cipher's name, and the protocol (ALPN) or "". */
const char *ctls_session_version(const ctls_session *session);
const char *ctls_session_cipher(const ctls_session *session);
void ctls_session_protocol(const ctls_session *session, const uint8_t **name, unsigned *length);
/* The host that the client asked for; NULL: none. */
const char *ctls_session_host(const ctls_session *session);
bool ctls_session_is_resumed(const ctls_session *session);
/* Whether another server's context would accept the client's certificate. A resumed session has lost its intermediate CAs. */
bool ctls_session_is_trusted(const ctls_session *session, const ctls_context *judge);
/* Whether the kernel makes the records that are sent. */
bool ctls_session_sends_in_kernel(const ctls_session *session);
/* Whether a server of TLS 1.3 has its final sending key, so that the answer above is final too. Ask after CTLS_WANTS_READ. */
bool ctls_session_has_sent_finished(const ctls_session *session);

/* ---- Certificates, for people ---------------------------------------------------------------------------------------- */

/* What a certificate says about itself; texts are cut to fit, without control characters. */
struct ctls_certificate {
    char subject[CTLS_TEXT_BYTES];
    char issuer[CTLS_TEXT_BYTES];
    char names[2 * CTLS_TEXT_BYTES]; /* host names and addresses, with commas between them */
    int64_t not_before, not_after;   /* seconds since 1970 */
    int serves_clients;              /* whether its extended key usage permits clientAuth */
};

/* Reads the certificates of a PEM file, `max` at most: how many were read. */
size_t ctls_certificates_read(const uint8_t *pem, size_t length, struct ctls_certificate *list, size_t max);
/* Those that the server sent to this client, its own first, whether they were found good or not. */
size_t ctls_session_chain(const ctls_session *session, struct ctls_certificate *list, size_t max);

#endif
