// The key pair that identifies a device: Ed25519, by libcrypto.

internal import PikoCTLS

/// A device's private key.
public struct DeviceKey: Sendable {
    public static let seedBytes = 32

    public let publicKey: [UInt8]
    private let seed: [UInt8]

    /// Returns nil unless the seed has `seedBytes` bytes.
    public init?(seed: [UInt8]) {
        guard seed.count == Self.seedBytes else { return nil }
        var publicKey = [UInt8](repeating: 0, count: 32)
        let isMade = unsafe ctls_device_public_key(seed, &publicKey)
        precondition(isMade, "libcrypto makes no Ed25519 key")
        self.seed = seed
        self.publicKey = publicKey
    }

    public func signature(of message: [UInt8]) -> [UInt8] {
        var signature = [UInt8](repeating: 0, count: 64)
        let isMade = unsafe ctls_device_sign(seed, message, message.count, &signature)
        precondition(isMade, "libcrypto signs nothing")
        return signature
    }
}
