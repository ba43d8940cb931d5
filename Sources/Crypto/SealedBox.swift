// Values that only the holders of a key can read or make: AES-256-GCM, by libcrypto.
//
// Strangers can make us seal any number of values, more than random nonces allow for one key. So each value has its own key, derived from
// a random salt: SALT CIPHERTEXT TAG.

internal import PikoCTLS

/// Seals and opens values for one purpose.
public struct SealedBox: Sendable {
    public static let saltBytes = 16
    private static let tagBytes = Int(CTLS_SEAL_TAG_BYTES)

    private let keys: [MessageAuthentication]

    /// The first secret seals, and all of them open. A value that was sealed for another purpose does not open.
    public init(secrets: [[UInt8]], purpose: String) {
        precondition(!secrets.isEmpty, "a box needs a secret")
        keys = secrets.map { MessageAuthentication(key: MessageAuthentication(key: $0).code(for: Array(purpose.utf8).span)) }
    }

    /// `salt`: fresh random bytes.
    public func seal(_ value: [UInt8], salt: [UInt8]) -> [UInt8] {
        precondition(salt.count == Self.saltBytes, "wrong size of salt")
        var bytes = value + [UInt8](repeating: 0, count: Self.tagBytes)
        let isSealed = unsafe ctls_seal(keys[0].code(for: salt.span), &bytes, value.count)
        precondition(isSealed, "libcrypto has no AES-256-GCM")
        return salt + bytes
    }

    /// Nil unless one of the secrets has sealed exactly these bytes.
    public func open(_ sealed: [UInt8]) -> [UInt8]? {
        let count = sealed.count - Self.saltBytes - Self.tagBytes
        guard count >= 0 else { return nil }
        let salt = Array(sealed[..<Self.saltBytes])
        for key in keys {
            var bytes = Array(sealed[Self.saltBytes...])
            if unsafe ctls_unseal(key.code(for: salt.span), &bytes, count) { return Array(bytes[..<count]) }
        }
        return nil
    }

    /// Compares in a time that depends only on the lengths.
    public static func isSame(_ secret: [UInt8], _ given: Span<UInt8>) -> Bool {
        guard secret.count == given.count else { return false }
        return unsafe given.withUnsafeBufferPointer { unsafe ctls_equal(secret, $0.baseAddress, secret.count) }
    }
}
