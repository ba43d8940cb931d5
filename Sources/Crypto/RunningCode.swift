// HMAC-SHA-256 of a message that arrives in pieces, so that nobody needs a copy of all of it. By libcrypto.

internal import PikoCTLS

/// The code of the bytes so far.
@safe
public final class RunningCode {
    private let state: OpaquePointer?
    private var isIntact: Bool

    public init(key: [UInt8]) {
        unsafe state = ctls_hmac_begin(key, key.count)
        isIntact = unsafe state != nil
    }

    deinit { unsafe ctls_hmac_free(state) }

    /// Forgets the bytes so far.
    func restart(key: [UInt8]) { isIntact = unsafe ctls_hmac_restart(state, key, key.count) }

    public func add(_ bytes: Span<UInt8>) {
        guard isIntact else { return }
        isIntact = unsafe bytes.withUnsafeBufferPointer { unsafe ctls_hmac_add(state, $0.baseAddress, $0.count) }
    }

    /// Returns the code once. Nil if libcrypto has failed.
    public func finish() -> [UInt8]? {
        guard isIntact else { return nil }
        isIntact = false
        var code = [UInt8](repeating: 0, count: MessageAuthentication.codeBytes)
        return unsafe ctls_hmac_finish(state, &code) ? code : nil
    }
}
