// Makes tokens (RFC 7515 section 7.1), in the form that this server and the original one accept.

public import PikoBase
public import PikoCrypto
import PikoJSON
import PikoMemory

/// What a new token says. Empty texts and lists are left out.
public struct NewToken: Equatable, Sendable {
    public var endpoints: [String] = []
    /// Seconds since 1970; nil: the token never expires.
    public var expiry: UInt64?
    public var subject = ""
    public var id = ""
    public var issuer = ""
    public var audience = ""
    public var limits = QuotaLimits()
    public var claimable = ClaimScope()
    public var claimsMax: UInt32?
    /// The header's `kid`, and the thumbprint of the key that a grant is bound to (`cnf.jkt`).
    public var keyIdentifier = ""
    var keyThumbprint = ""

    public init() {}

    /// The token, signed with the key.
    public func signed(with key: SigningKey) -> String {
        let header = JSONValue(fields: [
            "alg": .string(key.algorithm.rawValue), "typ": .string("JWT"), "kid": keyIdentifier.isEmpty ? nil : .string(keyIdentifier),
        ])
        var text = Self.encoded(header) + [UInt8(ascii: ".")] + Self.encoded(claims)
        let signature = key.signature(of: text.span)
        text += [UInt8(ascii: ".")] + Base64.url.encode(signature)
        return String(decoding: text, as: UTF8.self)
    }

    private static func encoded(_ value: JSONValue) -> [UInt8] {
        Base64.url.encode(value.documentBytes)
    }

    private var claims: JSONValue {
        let texts = [("sub", subject), ("jti", id), ("iss", issuer), ("aud", audience)].filter { !$0.1.isEmpty }
        var members = texts.map { JSONMember($0.0, .string($0.1)) }
        if let expiry { members.append(JSONMember("exp", .integer(Int64(clamping: expiry)))) }
        if !keyThumbprint.isEmpty { members.append(JSONMember("cnf", JSONValue(fields: ["jkt": .string(keyThumbprint)]))) }
        var own: [JSONMember] = []
        if !endpoints.isEmpty { own.append(JSONMember("endpoints", .array(endpoints.map { .string($0) }))) }
        for (name, items) in [("hosts", claimable.hosts), ("ports", claimable.portTexts)] where !items.isEmpty {
            own.append(JSONMember(name, .array(items.map { .string($0) })))
        }
        if let claimsMax { own.append(JSONMember("max_claims", .integer(Int64(claimsMax)))) }
        let bounds = [
            ("max_tunnels", limits.tunnels), ("max_endpoints", limits.endpoints), ("max_streams", limits.streams),
            ("max_request_rate", limits.requestRate),
        ].compactMap { name, limit in limit.map { JSONMember(name, .integer(Int64($0))) } }
        if !bounds.isEmpty { own.append(JSONMember("limits", .object(bounds))) }
        if !own.isEmpty { members.append(JSONMember("piko", .object(own))) }
        return .object(members)
    }
}

extension NewToken {
    /// Random bytes as the text of a secret.
    public static func secret(of bytes: [UInt8]) -> String { String(decoding: Base64.url.encode(bytes), as: UTF8.self) }
}

extension CompactToken {
    /// Whether the key has signed the token.
    public static func isSigned(_ text: Span<UInt8>, by key: VerificationKey) -> Bool {
        guard let token = try? CompactToken(text), let signature = Base64.url.decode(text.extracting(token.signature)) else { return false }
        return key.isValid(signature, by: token.algorithm, for: text.extracting(0..<token.signedCount))
    }
}
