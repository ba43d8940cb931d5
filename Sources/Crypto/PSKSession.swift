// TLS 1.3 between holders of a shared secret. Each session has ephemeral keys, so the secret does not decrypt a capture.

internal import PikoCTLS

/// The identity and the key that TLS uses for each secret.
package struct PreSharedKeys {
    private(set) var bytes: [UInt8] = []
    let count: Int

    package init(secrets: [[UInt8]]) {
        count = secrets.count
        for secret in secrets {
            for purpose in ["piko psk identity", "piko psk key"] {
                bytes += MessageAuthentication(key: secret).code(for: purpose.utf8Span.span)
            }
        }
    }
}

/// One side of a connection. It does no I/O.
@safe
package final class PSKSession {
    private let core: OpaquePointer
    private var piece = [UInt8](repeating: 0, count: 16_384)

    /// A server accepts any of the secrets, and a client proves the first. Nil: a secret is missing, or OpenSSL refuses.
    package init?(isServer: Bool, secrets: [[UInt8]]) {
        guard !secrets.contains(where: \.isEmpty) else { return nil }
        let keys = PreSharedKeys(secrets: secrets)
        guard let made = unsafe ctls_psk_create(isServer, keys.bytes, keys.count) else { return nil }
        unsafe core = made
        if !isServer { _ = unsafe ctls_psk_read(core, &piece, 1) }
    }

    deinit { unsafe ctls_psk_free(core) }

    /// The index of the secret that the peer has proved. Nil during the handshake.
    package var provenSecret: Int? {
        let index = unsafe ctls_psk_proven_key(core)
        return index < 0 ? nil : index
    }

    /// Takes bytes from the network, and appends what they decrypt to. False: the session is broken.
    package func receive(_ bytes: Span<UInt8>, into plain: inout [UInt8]) -> Bool {
        guard unsafe bytes.withUnsafeBufferPointer({ unsafe ctls_psk_feed(core, $0.baseAddress, $0.count) }) else { return false }
        let room = piece.count
        while true {
            let count = unsafe ctls_psk_read(core, &piece, room)
            if count <= 0 { return count == 0 }
            plain += piece[..<count]
        }
    }

    /// False: the handshake is incomplete, or the session is broken.
    package func send(_ plain: [UInt8]) -> Bool { unsafe ctls_psk_write(core, plain, plain.count) }

    /// The bytes for the network.
    package func takeOutput() -> [UInt8] {
        let pending = unsafe ctls_psk_pending(core)
        return unsafe [UInt8](unsafeUninitializedCapacity: pending) { buffer, count in
            count = unsafe ctls_psk_drain(core, buffer.baseAddress, pending)
        }
    }
}
