// Users and their invites.

package import PikoJSON

/// What an operator sets for a user. Nil keeps a value.
package struct UserChange: RequestDocument, Equatable, Sendable {
    package var hosts: [String]?
    package var ports: [String]?
    package var reach: [String]?
    /// Empty removes it.
    package var email: String?
    package var endpointsMax: Int?
    /// In these three, 0 removes the limit.
    package var streamsMax: Int?
    package var requestRateMax: Int?
    package var byteRateMax: Int?
    package var note: String?
    package var isSuspended: Bool?
    /// Whether the lists are added to the user's. Otherwise they replace them.
    package var adds = false
    /// If set, `reach` is added until that second since 1970.
    package var reachEnd: UInt64?
    /// Whether `reach` also replaces the items that have an end.
    package var replacesTimedReach = false

    package static let endpointLimits = 1...65_536

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        mapUsualSettings(&fields)
        mapLimits(&fields)
    }

    fileprivate mutating func mapLimits(_ fields: inout Fields) {
        let limits = FieldLimits.range(0...4_294_967_294)
        fields.optional(
            "max_streams", &streamsMax, limits: limits, flag: "max-streams NUMBER",
            "How many requests and connections its visitors may have at once on each node. 0, the default, means no limit.")
        fields.optional(
            "max_request_rate", &requestRateMax, limits: limits, flag: "max-request-rate NUMBER",
            "How many they may start per second on each node. 0, the default, means no limit.")
        fields.optional(
            "max_byte_rate", &byteRateMax, limits: limits, flag: "max-byte-rate NUMBER",
            "Their bandwidth limit, in bytes per second on each node, in both directions together. 0, the default, means no limit.")
    }

    /// Those that every user has.
    fileprivate mutating func mapUsualSettings(_ fields: inout Fields) {
        fields.optional("hosts", &hosts, flag: "host HOST", "The custom domains that the user may claim, such as *.example.com.")
        fields.optional(
            "ports", &ports, flag: "port PORTS",
            """
            The public ports that it may claim: a number, a range or any. The server must offer them in proxy.ports, for example \
            {bind_addr: ":20000-20099", route: agents}.
            """)
        fields.optional(
            "reach", &reach, flag: "reach ENDPOINT",
            """
            Other people's private endpoints that the user may connect to, but not serve. A name may end with *. Write TENANT/NAME \
            for a tenant's, and */NAME for every tenant's.
            """)
        fields.optional(
            "email", &email, flag: "email ADDRESS",
            "The address with which the user logs in at the first provider, for rules with token_or_user. Empty means none.")
        fields.optional(
            "max_endpoints", &endpointsMax, limits: .range(Self.endpointLimits), flag: "max-endpoints NUMBER",
            "How many endpoints it may serve at once on each node.")
        fields.optional("note", &note, limits: .bytes(1_024), flag: "note TEXT", "A remark for other operators.")
        fields.optional("suspended", &isSuspended, "Stays as it is if left out.")
    }

    /// These settings after the change.
    package func applying(_ change: UserChange) -> UserChange { UserChange(json.updating(change.json.allMembers)) }
}

/// Reach for a limited time.
package struct ReachRequest: RequestDocument {
    package var reach: [String] = []
    package var seconds = 0

    package static let secondsMax = 365 * 86_400

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("reach", &reach, "The endpoints to add, written as in a user's reach.")
        fields.map("expires_in", &seconds, limits: .range(1...Self.secondsMax), "Seconds until the reach ends and its connections close.")
        fields.require(!reach.isEmpty, field: "reach", "is empty; name an endpoint")
    }
}

/// One item of a user's reach.
package struct ReachDocument: Document {
    package var user: String?
    package var reach = ""
    package var expires: DateTime?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.optional("user", &user, "Only in a tenant's list.")
        fields.map("reach", &reach)
        fields.map("expires", &expires, "When it ends. In a tenant's list, that may be the end of the user's last invite.")
    }
}

/// The settings of a user who may get an invite.
package struct UserSettings: RequestDocument {
    package var change = UserChange()
    package var lifetime = Lifetime()

    /// Whoever sends "expires" or "endpoints" without a revision means to set them, and is refused.
    package static func readOnlyFields(in request: JSONValue) -> [String] {
        UserDocument(request).revision.isEmpty ? [] : UserDocument.fields.map(\.name)
    }

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        change.map(&fields)
        lifetime.map(&fields)
    }
}

package struct UserDocument: ChangeAnswer {
    package enum State: String, FieldWord {
        case online, offline, suspended, expired, blocked
    }

    /// The part that the revision covers.
    package struct Stored: Document {
        package var name = ""
        package var id = ""
        package var endpoints: [String] = []
        package var settings = UserChange()

        package init() {}

        package mutating func map(_ fields: inout Fields) {
            fields.map("name", &name)
            fields.map("id", &id, "Random. A later user of this name has another ID.")
            fields.map("endpoints", &endpoints, "The names that the user may serve.")
            fields.includeComplete { settings.mapUsualSettings(&$0) }
            settings.mapLimits(&fields)
        }
    }

    package var stored = Stored()
    package var timedReach: [ReachDocument]?
    package var state = State.offline
    package var problem: String?
    package var online: [String] = []
    package var created: DateTime?
    package var expires: DateTime?
    package var tokenExpires: DateTime?
    package var lastSeen: DateTime?
    package var revision = ""
    package var invite: InviteDocument?
    package var receipt = Receipt()

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        stored.map(&fields)
        fields.optional("timed_reach", &timedReach, "Further reach that ends at a set time. The revision does not cover it.")
        fields.map("state", &state, "A user is online while it serves an endpoint or has an open visit.")
        fields.map("problem", &problem, "Why the user is blocked.")
        fields.map("online", &online, "The endpoints that have an agent now.")
        fields.map("created", &created)
        fields.map("expires", &expires, "When the last invite expires.")
        fields.map("token_expires", &tokenExpires, "When the token of a connected agent expires. A new invite does not extend it.")
        fields.map("last_seen", &lastSeen)
        fields.map("revision", &revision, "The ETag without its quotes.")
        fields.optional("invite", &invite)
        receipt.map(&fields)
    }
}

package struct InviteDocument: ChangeAnswer {
    package var token = ""
    package var command = ""
    package var environmentLine: String?
    package var id = ""
    package var expires: DateTime?
    package var receipt = Receipt()

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("token", &token, "Shown only once.")
        fields.map("command", &command, "The piko login command for the user.")
        fields.optional("env", &environmentLine, "The same login as a PIKO_LOGIN line.")
        fields.map("jti", &id)
        fields.map("expires", &expires)
        receipt.map(&fields)
    }
}

/// An invite for a user with only ssh. The command installs its token on the node.
package struct SSHInvite: ChangeAnswer {
    package var invite = InviteDocument()
    package var agentURL = ""
    package var publicURL = ""

    package var receipt: Receipt {
        get { invite.receipt }
        set { invite.receipt = newValue }
    }

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("connect_url", &agentURL)
        fields.map("public_url", &publicURL)
        invite.map(&fields)
    }
}
