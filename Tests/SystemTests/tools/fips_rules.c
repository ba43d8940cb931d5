/* Preloaded, it makes OpenSSL refuse two things as its FIPS mode does: X25519, and HMAC keys below 112 bits. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <openssl/hmac.h>
#include <openssl/ssl.h>
#include <string.h>

long SSL_CTX_ctrl(SSL_CTX *context, int command, long number, void *argument) {
    __typeof__(SSL_CTX_ctrl) *real = dlsym(RTLD_NEXT, __func__);
    if (command == SSL_CTRL_SET_GROUPS_LIST && strstr(argument, "X25519") != NULL) return 0;
    return real(context, command, number, argument);
}

unsigned char *HMAC(const EVP_MD *digest, const void *key, int key_bytes, const unsigned char *data, size_t data_bytes,
                    unsigned char *code, unsigned *code_bytes) {
    __typeof__(HMAC) *real = dlsym(RTLD_NEXT, __func__);
    if (key_bytes * 8 < 112) return NULL;
    return real(digest, key, key_bytes, data, data_bytes, code, code_bytes);
}
