// Signs the two halves of an invite with the keys of the server's ports.

import PikoAuthentication
import PikoBase
public import PikoConfig
import PikoCrypto
public import PikoDocuments
public import PikoReactor
public import PikoServerSettings
import PikoText

/// An invite that is to be issued.
public struct InviteOrder {
    /// In the ID of an invite by SSH key.
    public static let sshMark = "-ssh-"
    /// The last time that a token can name.
    private static let expiryMax: UInt64 = 253_402_300_799

    public let name: String
    public let id: String
    /// In seconds since 1970.
    public var expiry: UInt64?

    /// `life`: zero means for ever.
    public init(for name: String, lasting life: Duration, isForSSH: Bool = false) {
        self.name = name
        id = name + (isForSSH ? Self.sshMark : "-") + String(Random.number(), radix: 36)
        let now = SystemClock.unixNanoseconds / 1_000_000_000
        if life > .zero { expiry = min(now + max(1, UInt64(clamping: life.components.seconds)), Self.expiryMax) }
    }

    public typealias FileReader = (_ path: String, _ bytesMax: Int) throws(SystemError) -> [UInt8]

    /// The invite only proves its user. It still names the endpoints, because `piko login` reads them.
    public func signed(_ terms: InviteTerms, read: FileReader) throws(Refusal) -> InviteToken {
        guard !terms.agents.keyFile.isEmpty else {
            throw Refusal(.conflict, "invites need upstream.auth.hmac_secret_key_file; use piko token create instead")
        }
        var claims = NewToken()
        (claims.subject, claims.id, claims.expiry) = (name, id, expiry)
        claims.endpoints = id.hasPrefix(name + Self.sshMark) ? [name] : [name, name + "-*"]
        return InviteToken(agent: try sign(claims, terms.agents, .agent, read), client: try sign(claims, terms.clients, .client, read))
    }

    private func sign(_ claims: NewToken, _ signing: InviteTerms.Signing, _ key: InviteKey, _ read: FileReader) throws(Refusal) -> String {
        guard !signing.keyFile.isEmpty else { return "" }
        var token = claims
        (token.issuer, token.audience, token.keyIdentifier) = (signing.issuer, signing.audience, InviteKey.identifier)
        do {
            let secret = Array(try SecretFile.read(signing.keyFile, "the server's key", read).utf8)
            return token.signed(with: try SigningKey(secret: key.secret(from: secret)))
        } catch {
            throw Refusal(.conflict, (error as? ConfigError)?.message ?? "\(signing.keyFile): is not a usable key")
        }
    }
}
