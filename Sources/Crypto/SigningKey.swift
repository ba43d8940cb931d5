// Keys that sign tokens: a shared secret, or the private half of a key pair. By libcrypto.

internal import PikoCTLS

/// A key that signs. The kind of the key decides the algorithm.
public struct SigningKey: Sendable {
    public let algorithm: SignatureAlgorithm
    private let material: Material

    private enum Material: Sendable {
        case secret(MessageAuthentication)
        case privateKey(PrivateKey)
    }

    /// A shared secret, for HS256.
    public init(secret: [UInt8]) throws(KeyError) {
        guard !secret.isEmpty else { throw .weak }
        algorithm = .hs256
        material = .secret(MessageAuthentication(key: secret))
    }

    /// A private key from PEM without a passphrase: RSA, P-256, P-384, P-521 or Ed25519.
    public init(pem: [UInt8]) throws(KeyError) {
        var text = pem
        let pem = PEMText.normalised(&text)
        var pointer: OpaquePointer?
        let code = unsafe pem.withUnsafeBufferPointer { unsafe ctls_private_key_from_pem($0.baseAddress, $0.count, &pointer) }
        guard let pointer = unsafe pointer else { throw KeyError(code) }
        switch code {
        case Int32(CTLS_KEY_RSA): algorithm = .rs256
        case Int32(CTLS_KEY_P256): algorithm = .es256
        case Int32(CTLS_KEY_P384): algorithm = .es384
        case Int32(CTLS_KEY_P521): algorithm = .es512
        case Int32(CTLS_KEY_ED25519): algorithm = .edDSA
        default: preconditionFailure("a key of no kind")
        }
        material = .privateKey(unsafe PrivateKey(pointer))
    }

    /// The signature of the message.
    public func signature(of message: Span<UInt8>) -> [UInt8] {
        switch material {
        case .secret(let secret): secret.code(for: message)
        case .privateKey(let key): key.signature(of: message, by: algorithm)
        }
    }
}

/// The owner of libcrypto's private key: frees it, once.
@safe private final class PrivateKey: @unchecked Sendable {
    private let pointer: OpaquePointer

    init(_ pointer: OpaquePointer) { unsafe self.pointer = pointer }

    deinit { unsafe ctls_key_free(pointer) }

    func signature(of message: Span<UInt8>, by algorithm: SignatureAlgorithm) -> [UInt8] {
        let method =
            switch algorithm.family {
            case .ecdsa: Int32(CTLS_ECDSA)
            case .edDSA: Int32(CTLS_EDDSA)
            case .hmac, .rsa, .rsaPSS: Int32(CTLS_RSA_PKCS1)
            }
        return unsafe [UInt8](unsafeUninitializedCapacity: Int(CTLS_SIGNATURE_BYTES_MAX)) { signature, count in
            count = unsafe message.withUnsafeBufferPointer { message in
                unsafe ctls_sign(pointer, method, algorithm.digestBits, message.baseAddress, message.count, signature.baseAddress)
            }
            precondition(count > 0, "libcrypto signs nothing")
        }
    }
}
