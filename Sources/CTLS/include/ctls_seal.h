/* ctls_seal: authenticated encryption of small values (AES-256-GCM), and SHA-256, by libcrypto.
 *
 * The nonce is fixed, so the caller must never use a key for two values.
 */
#ifndef CTLS_SEAL_H
#define CTLS_SEAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define CTLS_SEAL_TAG_BYTES 16

/* Encrypts `length` bytes in place under a key of 32 bytes, and writes the tag behind them. */
bool ctls_seal(const uint8_t *key, uint8_t *bytes, size_t length);

/* Decrypts `length` bytes in place. False unless the tag behind them is right; the bytes are then meaningless. */
bool ctls_unseal(const uint8_t *key, uint8_t *bytes, size_t length);

#endif
