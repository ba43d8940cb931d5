// Signs the two halves of an invite with the keys of the server's ports.

import PikoAuthentication
public import PikoBase
public import PikoConfig
import PikoCrypto
public import PikoDocuments
public import PikoReactor
public import PikoServerSettings
import PikoText

/// An invite that is to be issued.
public struct InviteOrder {
    /// The permissions that an invite of the old kind carries itself.
    public typealias OldTerms = (scope: ClaimScope, endpointsMax: Int)

    /// In the ID of an invite by SSH key.
    public static let sshMark = "-ssh-"
    /// The last time that a token can name.
    private static let expiryMax: UInt64 = 253_402_300_799

    public let name: String
    public var id: String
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

    /// Without `old`, the invite only proves its user. It still names the endpoints, because `piko login` reads them.
    public func signed(_ terms: InviteTerms, old: OldTerms?, read: FileReader = FileContents.readFile) throws(Refusal) -> InviteToken {
        guard !terms.agents.keyFile.isEmpty else {
            throw Refusal(.conflict, "invites need upstream.auth.hmac_secret_key_file; use piko token create instead")
        }
        var client = NewToken()
        (client.subject, client.id, client.expiry) = (name, id, expiry)
        client.endpoints = id.hasPrefix(name + Self.sshMark) ? [name] : [name, name + "-*"]
        var agent = client
        if let old {
            (agent.claimable, agent.limits) = (old.scope, UserAccess.agentLimits(endpointsMax: UInt32(clamping: old.endpointsMax)))
            client.limits = UserAccess.clientLimits
        }
        return InviteToken(
            agent: try sign(agent, terms.agents, old == nil ? .agent : nil, read),
            client: try sign(client, terms.clients, old == nil ? .client : nil, read))
    }

    private func sign(_ claims: NewToken, _ signing: InviteTerms.Signing, _ key: InviteKey?, _ read: FileReader) throws(Refusal) -> String {
        guard !signing.keyFile.isEmpty else { return "" }
        var token = claims
        (token.issuer, token.audience, token.keyIdentifier) = (signing.issuer, signing.audience, key == nil ? "" : InviteKey.identifier)
        do {
            let secret = Array(try SecretFile.read(signing.keyFile, "the server's key", read).utf8)
            return token.signed(with: try SigningKey(secret: key?.secret(from: secret) ?? secret))
        } catch {
            throw Refusal(.conflict, (error as? ConfigError)?.message ?? "\(signing.keyFile): is not a usable key")
        }
    }
}
