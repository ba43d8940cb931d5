/* Digests and message authentication codes, by libcrypto. */
#include "ctls.h"

#include <limits.h>
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

bool ctls_sha256(const uint8_t *bytes, size_t length, uint8_t *digest) {
    return EVP_Digest(bytes, length, digest, NULL, EVP_sha256(), NULL) == 1;
}

ctls_digest *ctls_sha256_begin(void) {
    EVP_MD_CTX *state = EVP_MD_CTX_new();
    if (state != NULL && EVP_DigestInit_ex(state, EVP_sha256(), NULL) == 1) return state;
    EVP_MD_CTX_free(state);
    return NULL;
}

bool ctls_sha256_add(ctls_digest *state, const uint8_t *bytes, size_t length) {
    return EVP_DigestUpdate(state, bytes, length) == 1;
}

bool ctls_sha256_finish(ctls_digest *state, uint8_t *digest) {
    return EVP_DigestFinal_ex(state, digest, NULL) == 1;
}

void ctls_sha256_free(ctls_digest *state) {
    EVP_MD_CTX_free(state);
}

bool ctls_hmac_sha256(const uint8_t *key, size_t key_length, const uint8_t *bytes, size_t length, uint8_t *mac) {
    unsigned int made = 0;
    if (key_length > INT_MAX) return false;
    return HMAC(EVP_sha256(), key, (int)key_length, bytes, length, mac, &made) != NULL && made == CTLS_SHA256_BYTES;
}

ctls_hmac *ctls_hmac_begin(const uint8_t *key, size_t key_length) {
    char digest[] = "SHA256";
    const OSSL_PARAM parameters[] = {OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, digest, 0), OSSL_PARAM_construct_end()};
    EVP_MAC *algorithm = EVP_MAC_fetch(NULL, "HMAC", NULL);
    EVP_MAC_CTX *state = algorithm == NULL ? NULL : EVP_MAC_CTX_new(algorithm);
    EVP_MAC_free(algorithm);
    if (state != NULL && EVP_MAC_init(state, key, key_length, parameters) == 1) return state;
    EVP_MAC_CTX_free(state);
    return NULL;
}

bool ctls_hmac_add(ctls_hmac *state, const uint8_t *bytes, size_t length) {
    return length == 0 || EVP_MAC_update(state, bytes, length) == 1;
}

bool ctls_hmac_finish(ctls_hmac *state, uint8_t *mac) {
    size_t made = 0;
    return EVP_MAC_final(state, mac, &made, CTLS_SHA256_BYTES) == 1 && made == CTLS_SHA256_BYTES;
}

bool ctls_hmac_restart(ctls_hmac *state, const uint8_t *key, size_t key_length) {
    return state != NULL && EVP_MAC_init(state, key, key_length, NULL) == 1;
}

void ctls_hmac_free(ctls_hmac *state) {
    EVP_MAC_CTX_free(state);
}

bool ctls_equal(const uint8_t *left, const uint8_t *right, size_t length) {
    /* libcrypto compares 16 bytes at once, and any other length byte by byte. */
    int difference = 0;
    for (; length > 16; left += 16, right += 16, length -= 16) difference |= CRYPTO_memcmp(left, right, 16);
    return (difference | CRYPTO_memcmp(left, right, length)) == 0;
}
