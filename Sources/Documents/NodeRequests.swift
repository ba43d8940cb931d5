// The control socket's requests about the node itself, and their answers.

package struct ReloadRequest: RequestDocument {
    package var wantsNewWorkers: Bool?

    package init() {}

    package mutating func map(_ fields: inout Fields) { fields.optional("new_workers", &wantsNewWorkers) }
}

package struct UpgradeRequest: RequestDocument {
    package var binary: String?

    package init() {}

    package mutating func map(_ fields: inout Fields) { fields.optional("binary", &binary, limits: .bytes(4_096)) }
}

package struct DrainRequest: RequestDocument {
    package var isOff: Bool?

    package init() {}

    package mutating func map(_ fields: inout Fields) { fields.optional("off", &isOff) }
}

package struct CertificatesRequest: RequestDocument {
    package var retries: Bool?
    package var renewedName: String?
    package var wantsAccount: Bool?

    package init() {}

    package var isChange: Bool { retries == true || renewedName != nil || wantsAccount == true }

    package mutating func map(_ fields: inout Fields) {
        fields.optional("retry", &retries)
        fields.optional("renew", &renewedName)
        fields.optional("new_account", &wantsAccount)
    }
}

/// Whose connections to close. All given fields must match.
package struct DisconnectRequest: RequestDocument {
    package var tenant: String?
    package var endpoint: String?
    package var agent: String?
    package var subject: String?
    package var tokenID: String?
    package var isAuthenticated: Bool?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        // An empty value must not widen the request.
        func condition(_ name: String, _ value: inout String?) {
            fields.optional(name, &value, limits: .bytes(8_192))
            fields.require(value != "", field: name, "is empty")
        }
        condition("tenant", &tenant)
        condition("endpoint", &endpoint)
        condition("agent_id", &agent)
        condition("sub", &subject)
        condition("jti", &tokenID)
        fields.optional("authenticated", &isAuthenticated)
    }
}

package struct DisconnectAnswer: Document {
    package var agents = 0
    package var clients = 0
    package var toldNodes: [String] = []
    package private(set) var isComplete = true
    package var failures: [String]?
    package var warnings: [String]?

    package init() {}

    package mutating func fail(_ advice: String) {
        isComplete = false
        failures = (failures ?? []) + [advice]
    }

    package mutating func warn(_ text: String) { warnings = (warnings ?? []) + [text] }

    package mutating func map(_ fields: inout Fields) {
        fields.map("agents", &agents, "How many agents this node has disconnected.")
        fields.map("clients", &clients)
        fields.map("complete", &isComplete)
        fields.map("told_nodes", &toldNodes)
        fields.optional("failures", &failures, "Where connections may still be open, and what to do.")
        fields.optional("warnings", &warnings)
    }
}

package struct NodeInviteRequest: RequestDocument {
    package var address: String?
    package var milliseconds: UInt64 = 0

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("address", &address, "Where other nodes reach this one. With null, the node chooses.")
        fields.map("milliseconds", &milliseconds, "How long the token works.")
    }
}

package struct NodeInvite: Document {
    package var address = ""
    package var token = ""
    package var flags = Labels()

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("address", &address)
        fields.map("token", &token)
        fields.map("flags", &flags, "The flags that each node needs for itself, with this node's values.")
    }
}

package struct NewKeysAnswer: Document {
    package var nodes: [String] = []
    package var secrets: [String] = []
    package var tenants = 0
    package var tenantNames: [String] = []
    package var hasFileTenants = false
    package var hasFleet = false
    package var failure: String?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("nodes", &nodes, "The nodes that are now locked out.")
        fields.map("secrets", &secrets, "The secret settings that those nodes know.")
        fields.map("tenants", &tenants, "The number of tenants whose secrets they know.")
        fields.map("tenant_names", &tenantNames, "The first of those tenants.")
        fields.map("file_tenants", &hasFileTenants)
        fields.map("fleet", &hasFleet)
        fields.optional("failure", &failure, "Why connections that the old keys have opened may still be open.")
    }
}
