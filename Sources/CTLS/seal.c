/* Authenticated encryption and digests, by libcrypto. */
#include "ctls_seal.h"

#include <limits.h>
#include <openssl/evp.h>

static bool run(const uint8_t *key, uint8_t *bytes, size_t length, int encrypts) {
    static const uint8_t nonce[12];
    if (length > INT_MAX) return false;
    EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
    uint8_t *tag = bytes + length;
    uint8_t rest[EVP_MAX_BLOCK_LENGTH];
    int written = 0;
    bool good = context != NULL && EVP_CipherInit_ex(context, EVP_aes_256_gcm(), NULL, key, nonce, encrypts) == 1;
    good = good && EVP_CipherUpdate(context, bytes, &written, bytes, (int)length) == 1;
    if (!encrypts) good = good && EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_SET_TAG, CTLS_SEAL_TAG_BYTES, tag) == 1;
    good = good && EVP_CipherFinal_ex(context, rest, &written) == 1;
    if (encrypts) good = good && EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_GET_TAG, CTLS_SEAL_TAG_BYTES, tag) == 1;
    EVP_CIPHER_CTX_free(context);
    return good;
}

bool ctls_seal(const uint8_t *key, uint8_t *bytes, size_t length) { return run(key, bytes, length, 1); }

bool ctls_unseal(const uint8_t *key, uint8_t *bytes, size_t length) { return run(key, bytes, length, 0); }
