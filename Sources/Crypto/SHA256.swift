// SHA-256, by libcrypto.

internal import PikoCTLS

/// Digests of 32 bytes.
public enum SHA256 {
    public static func hash(_ bytes: [UInt8]) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: Int(CTLS_SHA256_BYTES))
        let isMade = unsafe ctls_sha256(bytes, bytes.count, &digest)
        precondition(isMade, "libcrypto has no SHA-256")
        return digest
    }

    public static func hash(_ text: String) -> [UInt8] { hash(Array(text.utf8)) }
}
