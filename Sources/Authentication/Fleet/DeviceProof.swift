// A device's name, and its proof that it holds the key behind that name: a DPoP proof (RFC 9449) with the server's nonce.
//
// The nonce alone limits a proof's life, because a device's clock may be wrong. `htu` holds only the path, because proxies change the rest.

public import PikoCrypto
import PikoJSON
import PikoMemory

/// A proof whose signature has been checked.
public struct DeviceProof: Sendable {
    /// Where devices get tokens, on the upstream port.
    public static let path = "/piko/v1/token"

    let publicKey: [UInt8]
    let nonce: String
    /// Of the key and the claims, so that no other encoding of the proof has another one.
    let digest: UInt64

    /// Checks the proof's signature, and that it was made for this grant or enrolment token.
    init?(_ text: [UInt8], credential: [UInt8]) {
        let parts = text.split(separator: UInt8(ascii: ".")).compactMap { part in Self.decode(Array(part)) }
        guard parts.count == 3, let header = JSONValue(document: parts[0]), header["typ"] == .string("dpop+jwt"),
            let point = header["jwk"]?["x"]?.string.flatMap({ Self.decode(Array($0.utf8)) }),
            let key = try? VerificationKey(ed25519: point), CompactToken.isSigned(text.span, by: key),
            let claims = JSONValue(document: parts[1]), claims["htm"] == .string("POST"), claims["htu"] == .string(Self.path),
            claims["ath"] == .string(Self.encode(SHA256.hash(credential))), let nonce = claims["nonce"]?.string
        else { return nil }
        publicKey = point
        self.nonce = nonce
        digest = SHA256.hash(point + parts[1]).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// Makes a proof. `id` is unique, and `now` is in seconds since 1970.
    public static func make(_ key: DeviceKey, credential: String, nonce: String, id: String, now: UInt64) -> String {
        let header = JSONValue(fields: ["typ": .string("dpop+jwt"), "alg": .string("EdDSA"), "jwk": webKey(key.publicKey)])
        let claims = JSONValue(fields: [
            "jti": .string(id), "htm": .string("POST"), "htu": .string(path), "iat": JSONValue(unsigned: now), "nonce": .string(nonce),
            "ath": .string(encode(SHA256.hash(credential))),
        ])
        let signed = encode(header.documentBytes) + "." + encode(claims.documentBytes)
        return signed + "." + encode(key.signature(of: Array(signed.utf8)))
    }

    /// The members are in the order that a thumbprint needs.
    private static func webKey(_ publicKey: [UInt8]) -> JSONValue {
        JSONValue(fields: ["crv": .string("Ed25519"), "kty": .string("OKP"), "x": .string(encode(publicKey))])
    }

    /// RFC 7638.
    static func thumbprint(_ publicKey: [UInt8]) -> [UInt8] { SHA256.hash(webKey(publicKey).documentBytes) }

    /// The prefix, a hyphen and 100 bits of the key's thumbprint.
    public static func name(prefix: String, publicKey: [UInt8]) -> String {
        let alphabet = Array("abcdefghijkmnpqrstuvwxyz23456789".utf8)
        return prefix + "-" + String(decoding: thumbprint(publicKey).prefix(20).map { alphabet[Int($0 & 31)] }, as: UTF8.self)
    }

    /// Base64url without padding.
    public static func encode(_ bytes: [UInt8]) -> String { String(decoding: Base64.url.encode(bytes), as: UTF8.self) }

    public static func decode(_ text: [UInt8]) -> [UInt8]? { Base64.url.decode(text.span) }
}
