// What `piko server invite-node` prints and `piko server join` reads. Pure.

internal import PikoCrypto
internal import PikoText

/// The pre-shared key of one TLS connection. Only the inviting node knows it, so it proves both sides.
package struct JoinToken: Equatable, Sendable {
    package static let secretBytes = 32
    package static let lifeMax = Duration.seconds(3_600)
    /// The files in the state folder whose keys sign invites.
    package static let tokenKeyNames = ["agents.key", "clients.key"]
    private static let prefix = "node-"

    package let secret: [UInt8]

    package init(secret: [UInt8]) { self.secret = secret }

    /// Nil if the text was cut or changed.
    package init?(text: String) {
        guard let bytes = Hex.decode(text.utf8.dropFirst(Self.prefix.count)), bytes.count > Self.secretBytes else { return nil }
        secret = Array(bytes.prefix(Self.secretBytes))
        guard self.text == text else { return nil }
    }

    package var text: String { Self.prefix + Hex.encode(secret + SHA256.hash(secret).prefix(4)) }
}
