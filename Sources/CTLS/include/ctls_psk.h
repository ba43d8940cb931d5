/* TLS 1.3 between holders of a pre-shared key, with an ephemeral key exchange. It works on memory only. */
#ifndef CTLS_PSK_H
#define CTLS_PSK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define CTLS_PSK_BYTES 32

typedef struct ctls_psk ctls_psk;

/* `keys` holds `count` pairs of an identity and a key, each of CTLS_PSK_BYTES. A client uses the first. NULL on failure. */
ctls_psk *ctls_psk_create(bool is_server, const uint8_t *keys, size_t count);
void ctls_psk_free(ctls_psk *session);

/* The index of the key that the peer has proved, or -1 before the handshake is complete. */
long ctls_psk_proven_key(const ctls_psk *session);

/* Takes bytes from the network. */
bool ctls_psk_feed(ctls_psk *session, const uint8_t *bytes, size_t length);
/* Continues the handshake and decrypts. Returns the number of bytes, 0 if it needs input, or -1 if the session is broken. */
long ctls_psk_read(ctls_psk *session, uint8_t *bytes, size_t length);
/* Encrypts all the bytes. Fails before the handshake is complete. */
bool ctls_psk_write(ctls_psk *session, const uint8_t *bytes, size_t length);

/* The bytes that wait for the network: their number, and taking them. */
size_t ctls_psk_pending(const ctls_psk *session);
size_t ctls_psk_drain(ctls_psk *session, uint8_t *bytes, size_t length);

#endif
