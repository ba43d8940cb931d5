// The keys of one fleet, and the exchange of an enrolment token or a grant for a device's token.
//
//     enrolment token ──proof──► grant (bound to the device's key, never expires) ──proof──► short token
//
// Each of the three has its own key, derived from the operator's secret and the tenant, so none can pass for another. All three carry the
// enrolment token's `jti`. Grants and tokens have the device's name as their `sub`.

import PikoBase
import PikoCrypto
import PikoJSON

/// Signs and verifies for one fleet. The first secret signs, and all verify.
public struct FleetKeys: Sendable {
    /// What a device gets.
    public struct Issue: Equatable, Sendable {
        public var device: String
        public var token: String
        /// Set if the device has no grant yet, or one that an older key signed.
        public var grant: String?
        public var isEnrolment: Bool
        /// The caller must spend the proof before it hands out the token (`ProofLedger`).
        public var proofDigest: UInt64
        public var nonceOrigin: NonceOrigin
    }

    /// Why it gets nothing.
    public enum Refusal: Error, Equatable, Sendable {
        /// The device must repeat its request with a fresh nonce.
        case needsNonce
        case invalidProof, unknownCredential, expired, otherKey, revoked

        public var text: String {
            switch self {
            case .needsNonce: "use_dpop_nonce"
            case .invalidProof: "the proof of the device's key is invalid"
            case .unknownCredential: "no key in fleet.key_file has signed this grant or enrolment token for this tenant"
            case .expired: "the enrolment token has expired; make another with piko fleet key"
            case .otherKey: "the grant belongs to another device's key"
            case .revoked: "the device or its enrolment token is revoked"
            }
        }
    }

    /// The `kid` of devices' tokens.
    public static let keyIdentifier = "piko-device"
    /// How many seconds a nonce is valid, and how far the clocks of nodes may differ.
    static let nonceLife: UInt64 = 120

    private let secrets: [MessageAuthentication]
    private let tenant: String

    /// Returns nil without a secret. `tenant`: its name, or `NAME/ID` for a tenant with an owner's ID.
    public init?(secrets: [String], tenant: String) {
        self.secrets = secrets.filter { !$0.isEmpty }.map { MessageAuthentication(key: Array($0.utf8)) }
        self.tenant = tenant
        if self.secrets.isEmpty { return nil }
    }

    private func keys(for purpose: String) -> [[UInt8]] {
        let label = Array("piko fleet \(purpose)\n\(tenant)".utf8)
        return secrets.map { $0.code(for: label.span) }
    }

    /// The secrets that verify devices' tokens.
    public var tokenSecrets: [[UInt8]] { keys(for: "token") }

    private func sign(_ token: NewToken, as purpose: String) -> String {
        guard let key = try? SigningKey(secret: keys(for: purpose)[0]) else { preconditionFailure("a derived key is never empty") }
        return token.signed(with: key)
    }

    /// An enrolment token's subject is this text and its ID.
    public static let enrolmentSubjectPrefix = "enrolment-"

    /// A token that lets any number of devices enrol under this prefix. `expiry` is in seconds since 1970.
    public func enrolmentToken(prefix: String, id: String, expiry: UInt64?) -> String {
        var token = NewToken()
        (token.subject, token.id, token.expiry, token.endpoints) = (Self.enrolmentSubjectPrefix + id, id, expiry, ["\(prefix)-*"])
        return sign(token, as: "enrolment")
    }

    /// The prefix of device names in an enrolment token.
    public static func prefix(in claims: TokenClaims) -> String? {
        guard claims.subject?.starts(with: enrolmentSubjectPrefix.utf8) == true, let name = claims.endpoints?.names?.first,
            name.hasSuffix("-*")
        else { return nil }
        return String(name.dropLast(2))
    }

    /// A nonce that every node with these keys accepts for a while: `SECONDS~MONOTONIC~NODE.CODE`.
    public func nonce(at now: UInt64, from origin: NonceOrigin) -> String {
        let text = "\(now)~\(origin.time.nanoseconds)~\(DeviceProof.encode(Array(origin.node.utf8)))"
        let signed = Array(text.utf8)
        return text + "." + DeviceProof.encode(MessageAuthentication(key: keys(for: "nonce")[0]).code(for: signed.span))
    }

    /// Checks a nonce.
    private func origin(ofNonce nonce: String, at now: UInt64) throws(Refusal) -> NonceOrigin {
        let parts = nonce.utf8.split(separator: UInt8(ascii: ".")).map { Array($0) }
        guard parts.count == 2, let code = DeviceProof.decode(parts[1]) else { throw .needsNonce }
        let signed = parts[0]
        let words = String(decoding: signed, as: UTF8.self).split(separator: "~", omittingEmptySubsequences: false)
        guard let time = UInt64(words[0]), max(time, now) - min(time, now) <= Self.nonceLife,
            keys(for: "nonce").contains(where: { MessageAuthentication(key: $0).isValid(code.span, for: signed.span) })
        else { throw .needsNonce }
        guard words.count == 3, let made = UInt64(words[1]), let node = DeviceProof.decode(Array(words[2].utf8)) else { throw .needsNonce }
        return NonceOrigin(node: String(decoding: node, as: UTF8.self), time: Instant(nanoseconds: made))
    }

    /// The claims of a token that was signed for this purpose, and whether the first key signed it.
    private func verified(_ text: [UInt8], as purpose: String) -> (bytes: [UInt8], isCurrent: Bool)? {
        for (index, secret) in keys(for: purpose).enumerated() {
            var keys = TokenKeys()
            try? keys.add(secret: secret)
            if let (bytes, _) = try? TokenVerifier(keys: keys).signedBytes(of: text.span) { return (bytes, index == 0) }
        }
        return nil
    }

    /// Exchanges a grant or an enrolment token for a token that lasts `life` seconds.
    public func issue(credential: [UInt8], proof: [UInt8], revoked: RevokedTokens, now: UInt64, life: UInt64) throws(Refusal) -> Issue {
        if proof.isEmpty { throw .needsNonce }
        // Strangers get no further than this, which costs less than the proof's signature.
        let grant = verified(credential, as: "grant")
        guard let bytes = (grant ?? verified(credential, as: "enrolment"))?.bytes, let claims = try? TokenClaims(bytes.span),
            let subject = claims.subject, let id = claims.id
        else { throw .unknownCredential }
        guard let proof = DeviceProof(proof, credential: credential) else { throw .invalidProof }
        let origin = try origin(ofNonce: proof.nonce, at: now)
        if let expiry = claims.expiry, expiry <= now { throw .expired }
        let thumbprint = DeviceProof.encode(DeviceProof.thumbprint(proof.publicKey))
        var token = NewToken()
        token.id = String(decoding: id, as: UTF8.self)
        if grant != nil {
            guard JSONValue(document: bytes)?["cnf"]?["jkt"] == .string(thumbprint) else { throw .otherKey }
            token.subject = String(decoding: subject, as: UTF8.self)
        } else {
            guard let prefix = Self.prefix(in: claims) else { throw .unknownCredential }
            token.subject = DeviceProof.name(prefix: prefix, publicKey: proof.publicKey)
        }
        for name in [subject, Array(token.subject.utf8)] {
            let digests = TokenDigests(subject: TokenDigest.subject(name), id: TokenDigest.id(id))
            if revoked.contains(digests, tenant: Array(tenant.utf8.prefix { $0 != UInt8(ascii: "/") })) { throw .revoked }
        }
        var newGrant = token
        newGrant.keyThumbprint = thumbprint
        (token.endpoints, token.expiry, token.keyIdentifier) = ([token.subject, token.subject + "-*"], now + life, Self.keyIdentifier)
        return Issue(
            device: token.subject, token: sign(token, as: "token"), grant: grant?.isCurrent == true ? nil : sign(newGrant, as: "grant"),
            isEnrolment: grant == nil, proofDigest: proof.digest, nonceOrigin: origin)
    }
}
