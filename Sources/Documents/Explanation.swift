// What `piko explain` says about an endpoint or a URL.

package import PikoBase
import PikoConfig
package import PikoServerSettings

extension EndpointAddress.Kind: FieldWord {}
extension EndpointAddress.Scheme: FieldWord {}

/// What the supervisor asks a worker for `piko explain`.
package struct ExplainQuestion: Document {
    package typealias Scheme = EndpointAddress.Scheme

    package var scheme = Scheme.https
    package var host = ""
    package var port = 0
    package var path = "/"
    /// The connected endpoints that the name could mean.
    package var similar: [String] = []

    package static let prefix = "explain "

    package init() {}

    /// A URL without a scheme means HTTPS.
    package init(url: String) throws(Refusal) {
        let parts = url.prefix { $0 != "?" && $0 != "#" }.split(separator: "/", omittingEmptySubsequences: false)
        let hasScheme = parts.count > 2 && parts[0].hasSuffix(":") && parts[1].isEmpty
        let rest = parts.dropFirst(hasScheme ? 2 : 0)
        guard let scheme = hasScheme ? Scheme(rawValue: parts[0].dropLast().lowercased()) : .https,
            let server = try? ServerURL(settingText: "\(scheme == .http ? "http" : "https")://\(rest.first ?? "")"),
            url.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f })
        else { throw Refusal(field: "url", "is not a URL such as https://ada-wiki.piko.example.com/, an endpoint or a port") }
        self.scheme = scheme
        host = DomainName.normalised(server.host) ?? server.host
        port = Int(server.port)
        path = "/" + rest.dropFirst().joined(separator: "/")
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("scheme", &scheme)
        fields.map("host", &host)
        fields.map("port", &port)
        fields.map("path", &path)
        fields.map("similar", &similar)
    }
}

/// Whose something is.
package struct OwnerFields: Document {
    package enum Kind: String, FieldWord {
        case user, fleet, tenant, `operator`
    }

    package var kind: Kind?
    package var name: String?

    package init() {}

    package init(of owner: OwnerName) {
        switch owner {
        case .user(let text): (kind, name) = (.user, text)
        case .fleet(let text): (kind, name) = (.fleet, text)
        case .tenant(let text): (kind, name) = (.tenant, text)
        case .operator: kind = .operator
        }
    }

    package var text: String { [kind?.rawValue ?? "nobody", name].compactMap(\.self).joined(separator: " ") }

    package mutating func map(_ fields: inout Fields) {
        fields.map("owner_kind", &kind)
        fields.map("owner", &name)
    }
}

/// Who gets in on one way.
package struct WayVerdict: Document {
    package var guards: [RuleDocument] = []
    package var needsToken = false
    package var acceptsUsers = false
    package var publicPaths: [String]?
    package var refusal: String?
    package var summary = ""

    private static let openSummary = "Anyone has access, unless the agent has a guard of its own."

    package init() {}

    package init(refusal: String) {
        self.refusal = refusal
        summary = "Nobody has access at this address: \(refusal)."
    }

    package init(_ way: EntryPoint) {
        self = way.closure.map { WayVerdict(refusal: $0.rawValue) } ?? WayVerdict()
        guards = way.guards.entries.map { RuleDocument($0.rule, from: $0.source, tenant: $0.tenant) }
        needsToken = way.guards.needsToken
        acceptsUsers = way.guards.acceptsUsers
        guard refusal == nil else { return }
        var demands = guards.flatMap { rule -> [String] in
            var others = rule
            others.requiresToken = false
            others.acceptsUsers = false
            return others.demands
        }
        if needsToken { demands.append(acceptsUsers ? RuleDocument.tokenOrUser : RuleDocument.token) }
        if way.guards.needsCertificate { demands.append("a client certificate") }
        summary = demands.isEmpty ? Self.openSummary : "A visitor needs \(demands.joined(separator: ", and "))."
        if way.guards.barriers.isEmpty || way.guards.publicPaths.isEmpty { return }
        publicPaths = way.guards.publicPaths
        summary += " Anyone has access to \(way.guards.publicPaths.joined(separator: ", "))."
    }

    fileprivate mutating func add(agentGuards: [AgentGuard]) {
        guard refusal == nil else { return }
        let sentence = "The agent protects it with \(agentGuards.map(\.phrase).joined(separator: " and "))."
        summary = summary == Self.openSummary ? sentence : "\(summary) \(sentence)"
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("guards", &guards, "A visitor must pass all of them. An agent may have more of its own.")
        fields.map("needs_token", &needsToken)
        fields.map("token_or_user", &acceptsUsers, "Whether a user's login counts as that token.")
        fields.optional("public_paths", &publicPaths, "Set if except_paths leaves these paths without any guard.")
        fields.map("refusal", &refusal, "Why nobody has access.")
        fields.map("summary", &summary, "Who has access, in words.")
    }
}

/// One way in to an endpoint.
package struct WayDocument: Document {
    package enum State: String, FieldWord {
        case open, guarded, closed
        case partlyOpen = "partly_open"

        /// The manual's word. Programs read the raw value.
        package var term: String {
            switch self {
            case .open: "public"
            case .partlyOpen: "partly public"
            case .guarded: "protected"
            case .closed: "closed"
            }
        }
    }

    package var address = ""
    package var way = EndpointAddress.Kind.name
    package var state = State.open
    package var verdict = WayVerdict()

    package init() {}

    package init(_ way: EntryPoint) {
        address = way.address.text
        self.way = way.address.kind
        verdict = WayVerdict(way)
        if !way.guards.barriers.isEmpty { state = way.guards.publicPaths.isEmpty ? .guarded : .partlyOpen }
        if way.closure != nil { state = .closed }
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("address", &address, "A URL, except for the ways header and connect.")
        fields.map("way", &way, "What chooses the endpoint.")
        fields.map(
            "state", &state,
            "open means public: strangers have access, even if some IP addresses are denied. With partly_open, they have it on some paths.")
        verdict.map(&fields)
    }
}

/// An endpoint's ways in at one node.
package struct Explanation: Document {
    package var url = ""
    package var owner = OwnerFields()
    package var endpoint: String?
    package var way: EndpointAddress.Kind?
    package var agents = 0
    package var agentGuards: [String] = []
    /// Of the URL's way, or of the endpoint's easiest one.
    package var verdict = WayVerdict()
    package var rules: [RuleDocument]?
    package var excepted: [RuleDocument]?
    package var notes: [String] = []
    package var ways: [WayDocument] = []

    package init() {}

    /// They apply on every way.
    package mutating func add(agentGuards guards: [AgentGuard]) {
        if guards.isEmpty { return }
        agentGuards = guards.map(\.rawValue)
        verdict.add(agentGuards: guards)
        for index in ways.indices where ways[index].state != .closed {
            ways[index].state = .guarded
            ways[index].verdict.add(agentGuards: guards)
        }
    }

    /// No way is left.
    package mutating func refuse(_ reason: String) {
        verdict.refusal = reason
        verdict.summary = "Nobody has access: \(reason)."
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("url", &url)
        owner.map(&fields)
        fields.map("endpoint", &endpoint, "With its tenant, if it has one.")
        fields.map("way", &way, "What chose the endpoint. For a name, this and the guards describe its least protected address.")
        fields.map("agents", &agents, "Its tunnels in the whole cluster.")
        fields.map("agent_guards", &agentGuards, "The guards that all its agents are known to enforce themselves, such as password.")
        verdict.map(&fields)
        fields.optional("rules", &rules, "The rules that apply, including those without a guard.")
        fields.optional("excepted", &excepted, "The rules that match, but whose except leaves the endpoint out.")
        fields.map("notes", &notes)
        fields.map("ways", &ways, "All addresses of the endpoint. A URL or a port selects one.")
    }
}

/// A worker's answer to an `ExplainQuestion`: where the URL leads.
package struct ResolvedURL: Document {
    package var explanation = Explanation()
    /// Nil if it leads nowhere.
    package var scheme: EndpointAddress.Scheme?
    package var host = ""
    package var isExtraPort = false
    /// The host and path of its route, if that has a plan.
    package var route: String?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        explanation.map(&fields)
        fields.optional("scheme", &scheme)
        fields.map("host", &host)
        fields.map("extra_port", &isExtraPort)
        fields.optional("route", &route)
    }
}
