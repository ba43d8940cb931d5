/* A device's Ed25519 key (RFC 8032), by libcrypto. */
#include "ctls_device.h"

#include <openssl/err.h>
#include <openssl/evp.h>

enum { KEY_BYTES = 32, SIGNATURE_BYTES = 64 };

bool ctls_device_public_key(const uint8_t *seed, uint8_t *public_key) {
    EVP_PKEY *key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, seed, KEY_BYTES);
    size_t length = KEY_BYTES;
    const bool is_made = key != NULL && EVP_PKEY_get_raw_public_key(key, public_key, &length) == 1;
    EVP_PKEY_free(key);
    ERR_clear_error();
    return is_made;
}

bool ctls_device_sign(const uint8_t *seed, const uint8_t *message, size_t length, uint8_t *signature) {
    EVP_PKEY *key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, seed, KEY_BYTES);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    size_t signature_length = SIGNATURE_BYTES;
    bool is_made = key != NULL && context != NULL && EVP_DigestSignInit(context, NULL, NULL, NULL, key) == 1;
    is_made = is_made && EVP_DigestSign(context, signature, &signature_length, message, length) == 1;
    EVP_MD_CTX_free(context);
    EVP_PKEY_free(key);
    ERR_clear_error();
    return is_made;
}
