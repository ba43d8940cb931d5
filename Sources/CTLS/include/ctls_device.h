/* ctls_device: a device's Ed25519 key, made from its 32-byte seed.
 * This needs none of libcrypto's decoders, which take much memory. */
#ifndef CTLS_DEVICE_H
#define CTLS_DEVICE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Each function returns false if memory is short. */

/* Writes the 32 bytes of the public key. */
bool ctls_device_public_key(const uint8_t *seed, uint8_t *public_key);

/* Writes the 64 bytes of the message's signature. */
bool ctls_device_sign(const uint8_t *seed, const uint8_t *message, size_t length, uint8_t *signature);

#endif
