// Admin keys, tenants' tokens and revocations.

package import PikoHelperJobs
import PikoText

/// How long a new credential is valid.
package struct Lifetime: RequestDocument, Equatable, Sendable {
    package var seconds: Int?

    private static let year = 365 * 86_400

    package init() {}

    /// Zero means for ever.
    package var duration: Duration { .seconds(seconds ?? Self.year) }

    /// In seconds since 1970, as tokens state it.
    package func expiry(from now: UnixTime) -> UInt64? { duration == .zero ? nil : UInt64((now + duration).seconds) }

    package mutating func map(_ fields: inout Fields) {
        fields.optional("expires_in", &seconds, limits: .range(0...100 * Self.year), "Seconds. One year by default; 0 means never.")
    }
}

/// What a caller may do.
package struct AccessDocument: Document {
    package var mayChange = false
    package var author: String?
    package var node = ""
    package var version: String?
    package var server: ServerOutline?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("may_change", &mayChange)
        fields.map("author", &author, "The caller's name in the audit log.")
        fields.map("node", &node)
        fields.optional("version", &version, "The node's version.")
        fields.optional("server", &server, "How the node is set up.")
    }
}

/// How a node is set up.
package struct ServerOutline: Document {
    package var domain = ""
    package var proxyURL = ""
    package var upstreamURL = ""
    package var hasAgentKeys = false
    package var hasClientKeys = false
    package var hasTenants = false
    package var hasFleet = false
    package var hasLogin = false
    package var hasIssuers: Bool?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("domain", &domain, "Empty without server.domain.")
        fields.map("proxy_url", &proxyURL, "The clients' port, as the node's own machine reaches it.")
        fields.map("upstream_url", &upstreamURL, "The same for the agents' port.")
        fields.map("has_agent_keys", &hasAgentKeys, "Whether upstream.auth is set.")
        fields.map("has_client_keys", &hasClientKeys, "Whether proxy.auth is set.")
        fields.map("has_tenants", &hasTenants)
        fields.map("has_fleet", &hasFleet, "Whether devices can enrol.")
        fields.map("has_login", &hasLogin, "Whether login.providers is set.")
        fields.optional("has_issuers", &hasIssuers, "Set if proxy.issuers has an entry.")
    }
}

package struct AdminKeyRequest: RequestDocument {
    package var lifetime = Lifetime()
    package var mayDeploy: Bool?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        lifetime.map(&fields)
        fields.optional("deploy", &mayDeploy, "Whether the key may also apply routes, ports and rules, and give orders to devices.")
    }
}

package struct AdminKeyDocument: Document {
    package var name = ""
    package var id = ""
    package var created: DateTime?
    package var createdBy: String?
    package var mayDeploy = false
    package var expires: DateTime?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("name", &name)
        fields.map("id", &id, "Tells apart the keys of one name.")
        fields.map("created", &created)
        fields.optional("created_by", &createdBy, "The account that ran the command, if it named one.")
        fields.map("expires", &expires)
        fields.map("deploy", &mayDeploy)
    }
}

/// A key, and where to use it.
package struct NewAdminKey: ChangeAnswer {
    package var key = ""
    package var expires: DateTime?
    package var adminAddress: String?
    package var adminHasTLS = false
    package var adminHostURL: String?
    package var domain = ""
    package var receipt = Receipt()

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("key", &key, "Shown only once.")
        fields.map("expires", &expires)
        fields.map("admin_addr", &adminAddress)
        fields.map("admin_tls", &adminHasTLS)
        fields.optional("admin_host_url", &adminHostURL)
        fields.map("domain", &domain)
        receipt.map(&fields)
    }
}

package struct TokenRequest: RequestDocument {
    package enum Role: String, FieldWord {
        case agent, client, enrolment
    }

    package var role: Role?
    package var lifetime = Lifetime()
    package var endpoints: [String]?
    package var subject: String?
    package var prefix: String?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.optional("role", &role, "By default, agent. An enrolment token lets devices enrol, and needs fleet.key_file.")
        lifetime.map(&fields)
        fields.optional("endpoints", &endpoints, limits: .items(16), "The permitted endpoints; all by default. A name may end with *.")
        fields.optional("sub", &subject, "The holder, to revoke its tokens together.")
        fields.optional("prefix", &prefix, limits: .bytes(24), "For an enrolment token: the start of each device's name.")

        let misplaced = "does not apply to the role \(role ?? .agent)"
        fields.require(role != .enrolment || endpoints == nil, field: "endpoints", misplaced)
        fields.require(role != .enrolment || subject == nil, field: "sub", misplaced)
        fields.require(role == .enrolment || prefix == nil, field: "prefix", misplaced)
        fields.require(prefix.map(Self.isPrefix) ?? true, field: "prefix", Self.prefixRule)
        fields.require(endpoints != [], field: "endpoints", "is empty; leave it out to permit all endpoints")
        let arePatterns = (endpoints ?? []).allSatisfy(Self.isPattern)
        fields.require(arePatterns, field: "endpoints", "write each name without its tenant, and with a * only at its end")
    }

    package static let prefixRule = "must be 1 to 24 of a-z, 0-9 and inner hyphens"

    package static func isPrefix(_ text: String) -> Bool {
        guard (1...24).contains(text.utf8.count), !text.hasPrefix("-") else { return false }
        return text == text.lowercased() && text.utf8.allSatisfy { ASCII.isAlphanumeric($0, or: "-") }
    }

    private static func isPattern(_ text: String) -> Bool { !text.isEmpty && !text.contains("/") && !text.dropLast().contains("*") }
}

package struct TokenDocument: Document {
    package var token = ""
    package var id = ""
    package var tenant = ""
    package var role = TokenRequest.Role.agent
    package var expires: DateTime?
    package var connectURL: String?
    package var isUnlisted: Bool?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("token", &token, "Shown only once.")
        fields.map("jti", &id, "Keep it to revoke this token alone.")
        fields.map("tenant", &tenant, "Agents send it with --connect.tenant-id, and clients in x-piko-tenant-id.")
        fields.map("role", &role)
        fields.map("expires", &expires)
        fields.optional("connect_url", &connectURL, "The agents' --connect.url. Only a server with a domain knows it.")
        fields.optional("unlisted", &isUnlisted, "True if the tenant's list of tokens is full. The token works anyway.")
    }
}

package struct RevocationRequest: RequestDocument {
    package var id: String?
    package var subject: String?
    /// Tenants may use the same names, and a revocation is final, so a forgotten tenant must not mean all.
    package var tenant = ""

    package static let allTenants = "*"

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.optional("jti", &id, "The token with this ID. Give either jti or sub.")
        fields.optional("sub", &subject, "All tokens of this holder or device, also future ones.")
        fields.require((id == nil) != (subject == nil), field: "jti", "give either jti or sub")
        let advice = "Give a tenant's name, or * for your own tokens and those of all tenants."
        fields.map("tenant", &tenant, advice)
        fields.require(!tenant.isEmpty, field: "tenant", "is empty. \(advice)")
    }
}

package struct RevocationDocument: ChangeAnswer {
    package var id: String?
    package var subject: String?
    package var tenant: String?
    package var isReadOnly = false
    package var ended: [ListedToken]?
    package var receipt = Receipt()

    package static let endedMax = 100

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("jti", &id)
        fields.map("sub", &subject)
        fields.map("tenant", &tenant)
        fields.map("read_only", &isReadOnly, "It lasts while a node's file lists it.")
        fields.optional("ended", &ended, "Up to \(Self.endedMax) listed tokens that this request has revoked.")
        receipt.map(&fields)
    }
}
