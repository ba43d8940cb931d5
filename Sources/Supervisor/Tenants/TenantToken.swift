// Signs tokens with a tenant's stored secrets. No node keeps a token.

import PikoAuthentication
import PikoBase
import PikoCrypto
import PikoJSON
import PikoReactor
import PikoServerSettings
import PikoText

/// A request for a token.
struct TenantToken {
    private enum Role: String {
        case agent, client, enrolment
    }

    static let fields = ["role", "expires_in", "endpoints", "sub", "prefix"]

    private let role: Role
    private let prefix: String
    private var claims = NewToken()

    init(_ fields: APIFields, now: UInt64) throws(APIError) {
        guard let role = Role(rawValue: try fields.text("role") ?? "agent") else {
            throw APIError(field: "role", "must be agent, client or enrolment")
        }
        (self.role, prefix) = (role, try fields.text("prefix", bytesMax: 24) ?? "device")
        for name in role == .enrolment ? ["endpoints", "sub"] : ["prefix"] where fields.json[name] != nil {
            throw APIError(field: name, "does not apply to the role \(role.rawValue)")
        }
        guard prefix.first ?? "-" != "-", prefix == prefix.lowercased(), prefix.utf8.allSatisfy({ ASCII.isAlphanumeric($0, or: "-") })
        else {
            throw APIError(field: "prefix", "must be 1 to 24 of a-z, 0-9 and inner hyphens")
        }
        if let endpoints = try fields.list("endpoints", countMax: 16) {
            if endpoints.isEmpty { throw APIError(field: "endpoints", "is empty; leave it out to permit all endpoints") }
            if endpoints.contains(where: { $0.isEmpty || $0.contains("/") || $0.dropLast().contains("*") }) {
                throw APIError(field: "endpoints", "write each name without its tenant, and with a * only at its end")
            }
            claims.endpoints = endpoints
        }
        claims.subject = try fields.text("sub") ?? ""
        claims.expiry = try fields.lifetime().map { now + $0 }
        claims.id = Hex.encode(Random.bytes(8))
    }

    func issue(for tenant: TenantConfig, at server: ServerConfig) throws(APIError) -> APIAnswer {
        let body = JSONValue(fields: [
            "token": .string(try sign(for: tenant, fleetKeys: server.fleet.keys)), "jti": .string(claims.id), "tenant": .string(tenant.id),
            "role": .string(role.rawValue), "expires": .time(claims.expiry),
            "connect_url": server.server.domain.isEmpty ? nil : .string(InviteTerms(server, folder: "").url),
        ])
        return APIAnswer(body, status: 201, detail: "\(role.rawValue) jti \(claims.id)")
    }

    private func sign(for tenant: TenantConfig, fleetKeys: [String]) throws(APIError) -> String {
        if role == .enrolment {
            guard let keys = FleetKeys(secrets: fleetKeys, tenant: tenant.fleetScope) else {
                throw APIError(409, field: "role", "devices can't enrol at this server; set fleet.key_file")
            }
            return keys.enrolmentToken(prefix: prefix, id: claims.id, expiry: claims.expiry)
        }
        let auth = role == .agent ? tenant.auth : tenant.proxyAuth
        guard !auth.hmacSecretKey.isEmpty, let key = try? SigningKey(secret: Array(auth.hmacSecretKey.utf8)) else {
            let reason = auth.isEnabled ? "signs these tokens with its own private key" : "is public, so its clients need no token"
            throw APIError(409, field: "role", "\(tenant.id) \(reason)")
        }
        if auth.requiresEndpoints, claims.endpoints.isEmpty { throw APIError(field: "endpoints", "the tenant's settings require it") }
        var token = claims
        (token.issuer, token.audience) = (auth.issuer, auth.audience)
        if role == .agent, !tenant.claims.hosts.isEmpty || !tenant.claims.ports.isEmpty {
            (token.claimable, token.claimsMax) = (tenant.claims.scope, UInt32(clamping: tenant.claims.countMax))
        }
        return token.signed(with: key)
    }
}
