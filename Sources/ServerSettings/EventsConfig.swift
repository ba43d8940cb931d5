// The webhook that tells the operator of outages and problems.

public import PikoConfig
import PikoMemory

/// The keys under `events`. Workers never get them.
public struct EventsConfig: Equatable, Sendable {
    /// The body of a message.
    public enum Format: String, Sendable, SettingWord {
        case standard
        /// Only the member `text`, for chat services.
        case text
    }

    public var url = ""
    public var secret = ""
    public var includesUsers = false
    public var ignored: [String] = []
    public var format = Format.standard

    private static let ignoredMax = 100
    private static let secretPrefix = "whsec_"
    private static let secretHint = "make one with: echo whsec_$(openssl rand -base64 32)"

    public init() {}

    public var isEnabled: Bool { !url.isEmpty }

    /// A warning for the operator who sets or tests the webhook. Only a server with a domain has users.
    public func warningAboutUsers(domain: String) -> String? {
        guard isEnabled, !includesUsers, !domain.isEmpty else { return nil }
        return "users' endpoints send no messages unless a route or a claimed host leads to them; to watch all, apply events.users: true"
    }

    /// The bytes that sign a message. Nil unless the secret has the form that Standard Webhooks specifies.
    public var key: [UInt8]? {
        let text = Array(secret.utf8.dropFirst(secret.hasPrefix(Self.secretPrefix) ? Self.secretPrefix.count : 0))
        guard let key = Base64.standard.decode(text.span), (24...64).contains(key.count) else { return nil }
        return key
    }

    static let settings: [Setting<EventsConfig>] = [
        Setting(
            "url", \.url, placeholder: "URL", isSecret: true,
            "A webhook that gets outages and problems that have lasted a minute, and their ends (docs/events.md)."),
        Setting("secret", \.secret, placeholder: "SECRET", isSecret: true, "Signs the messages: whsec_ and 24 to 64 bytes in Base64."),
        Setting("users", \.includesUsers, "Also send messages about users' shares to which no route or claimed host leads."),
        Setting(
            "ignore", list: \.ignored, placeholder: "PATTERN", check: VisitorRule.pattern,
            "Endpoints that send no message, such as acme/ci-*. The history keeps their events."),
        Setting("format", \.format, "The body of a message. Choose text for a chat service: it has only the member text."),
    ]

    func validate() throws(ConfigError) {
        if ignored.count > Self.ignoredMax {
            throw ConfigError("events.ignore: has more than \(Self.ignoredMax) patterns; use * to cover several endpoints")
        }
        if isEnabled, FetchURL(url) == nil {
            throw ConfigError("events.url: must be an http or https URL without a user name, spaces or a fragment")
        }
        if isEnabled, secret.isEmpty { throw ConfigError("events.secret: is missing, and events.url needs it; \(Self.secretHint)") }
        if !secret.isEmpty, key == nil { throw ConfigError("events.secret: must be 24 to 64 bytes in Base64; \(Self.secretHint)") }
    }
}

/// The patterns of `events.ignore`, ready to be compared.
public struct IgnoredEndpoints: Sendable {
    private let patterns: [EndpointPattern]

    public init(_ texts: [String] = []) { patterns = texts.map { EndpointPattern($0) } }

    public func contains(_ endpoint: String) -> Bool {
        if patterns.isEmpty { return false }
        let name = EndpointPattern.Name(endpoint)
        let tenant = String(decoding: endpoint.utf8.prefix(name.tenant?.count ?? 0), as: UTF8.self)
        return patterns.contains { $0.matches(name) && $0.aim(atTenant: tenant, hasDomain: false) == .owner }
    }
}
