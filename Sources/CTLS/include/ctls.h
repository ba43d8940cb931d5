/* ctls: what we use of OpenSSL, in C: its macros and its many ways to fail stay behind these few calls.
 *
 * Invariants: nothing is kept between calls; secrets are not copied.
 */
#ifndef CTLS_H
#define CTLS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define CTLS_SHA256_BYTES 32

/* Writes the CTLS_SHA256_BYTES of the digest. False when the library refuses. */
bool ctls_sha256(const uint8_t *bytes, size_t length, uint8_t *digest);

/* The same for bytes that come in pieces. The caller frees the state; NULL or false when the library refuses. */
typedef struct evp_md_ctx_st ctls_digest;
ctls_digest *ctls_sha256_begin(void);
bool ctls_sha256_add(ctls_digest *state, const uint8_t *bytes, size_t length);
bool ctls_sha256_finish(ctls_digest *state, uint8_t *digest);
void ctls_sha256_free(ctls_digest *state);

/* HMAC-SHA-256 (RFC 2104) of `bytes` under `key` into `mac`, which has room for CTLS_SHA256_BYTES. False when the
 * library refuses (no memory, or a policy that forbids the digest). */
bool ctls_hmac_sha256(const uint8_t *key, size_t key_length, const uint8_t *bytes, size_t length, uint8_t *mac);

/* The same for bytes that come in pieces. The caller frees the state; NULL or false when the library refuses. */
typedef struct evp_mac_ctx_st ctls_hmac;
ctls_hmac *ctls_hmac_begin(const uint8_t *key, size_t key_length);
bool ctls_hmac_add(ctls_hmac *state, const uint8_t *bytes, size_t length);
bool ctls_hmac_finish(ctls_hmac *state, uint8_t *mac);
/* Begins the next message, at a fraction of the cost of a new state. */
bool ctls_hmac_restart(ctls_hmac *state, const uint8_t *key, size_t key_length);
void ctls_hmac_free(ctls_hmac *state);

/* Whether both are equal, in a time that depends on the length only. */
bool ctls_equal(const uint8_t *left, const uint8_t *right, size_t length);

#endif
