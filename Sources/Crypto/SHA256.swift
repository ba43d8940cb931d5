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

    /// The digest of what `next` returns until it returns nil, so that nobody needs a copy of all of it. Nil if libcrypto fails.
    public static func hash(pieces next: () -> [UInt8]?) -> [UInt8]? {
        guard let state = unsafe ctls_sha256_begin() else { return nil }
        defer { unsafe ctls_sha256_free(state) }
        while let piece = next() {
            guard unsafe ctls_sha256_add(state, piece, piece.count) else { return nil }
        }
        var digest = [UInt8](repeating: 0, count: Int(CTLS_SHA256_BYTES))
        return unsafe ctls_sha256_finish(state, &digest) ? digest : nil
    }
}
