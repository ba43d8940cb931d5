// Signs tokens with a tenant's stored secrets. No node keeps a token.

import PikoAuthentication
import PikoBase
import PikoCrypto
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoReactor
import PikoServerSettings
import PikoText

/// A request for a token.
struct TenantToken {
    private let role: TokenRequest.Role
    private let prefix: String
    private var claims = NewToken()

    init(_ request: TokenRequest, now: UnixTime) {
        role = request.role ?? .agent
        prefix = request.prefix ?? "device"
        claims.endpoints = request.endpoints ?? []
        claims.subject = request.subject ?? ""
        claims.expiry = request.lifetime.expiry(from: now)
        claims.id = Hex.encode(Random.bytes(8))
    }

    init(_ request: EnrolmentRequest) {
        role = .enrolment
        prefix = request.prefix
        claims.expiry = request.expiry
        claims.id = request.id
    }

    func listed(for tenant: String, by caller: Caller, at now: UnixTime) -> ListedToken {
        var token = ListedToken()
        token.id = claims.id
        token.tenant = tenant
        token.role = role
        token.subject = claims.subject.isEmpty ? nil : claims.subject
        token.endpoints = claims.endpoints.isEmpty ? nil : claims.endpoints
        token.prefix = role == .enrolment ? prefix : nil
        token.author = caller.author
        token.created = DateTime(unixSeconds: UInt64(now.seconds))
        token.expires = claims.expiry.map(DateTime.init(unixSeconds:))
        return token
    }

    func issue(for tenant: TenantConfig, at server: ServerConfig) throws(Refusal) -> TokenDocument {
        var document = TokenDocument()
        document.token = try sign(for: tenant, fleetKeys: server.fleet.keys)
        document.id = claims.id
        document.tenant = tenant.id
        document.role = role
        document.expires = claims.expiry.map(DateTime.init(unixSeconds:))
        document.connectURL = server.server.domain.isEmpty ? nil : InviteTerms(server, folder: "").url
        return document
    }

    private func sign(for tenant: TenantConfig, fleetKeys: [String]) throws(Refusal) -> String {
        if role == .enrolment {
            guard let keys = FleetKeys(secrets: fleetKeys, tenant: tenant.fleetScope) else {
                throw Refusal(.conflict, field: "role", "devices can't enrol at this server; set fleet.key_file")
            }
            return keys.enrolmentToken(prefix: prefix, id: claims.id, expiry: claims.expiry)
        }
        let auth = role == .agent ? tenant.auth : tenant.proxyAuth
        guard !auth.hmacSecretKey.isEmpty, let key = try? SigningKey(secret: Array(auth.hmacSecretKey.utf8)) else {
            let cure = "for piko connect, use an invite with --reach \(tenant.id)/ENDPOINT, or a token of proxy.auth for that name"
            let advice = "\(tenant.isPublic ? "is public, so it has" : "has") no key for clients; \(cure)"
            let reason = auth.isEnabled ? "signs these tokens with its own private key" : advice
            throw Refusal(.conflict, field: "role", "\(tenant.id) \(reason)")
        }
        if auth.requiresEndpoints, claims.endpoints.isEmpty { throw Refusal(field: "endpoints", "the tenant's settings require it") }
        var token = claims
        (token.issuer, token.audience) = (auth.issuer, auth.audience)
        if role == .agent, !tenant.claims.hosts.isEmpty || !tenant.claims.ports.isEmpty {
            (token.claimable, token.claimsMax) = (tenant.claims.scope, UInt32(clamping: tenant.claims.countMax))
        }
        return token.signed(with: key)
    }
}
