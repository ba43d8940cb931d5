// What an HTTP listener demands of its visitors: an email address, a network address, a link or a signature (docs/visitors.md).

import PikoText

/// How a sender signs its webhooks.
public enum WebhookScheme: String, Sendable, SettingWord {
    case off, github, stripe, slack, shopify, standard
}

/// A listener's own protection.
public struct ListenerRules: Equatable, Sendable {
    public var people = EmailList()
    public var addresses: [String] = []
    public var secretLink = LinkLifetime()
    public var webhook = WebhookScheme.off
    public var webhookSecretFile = ""
    /// The contents of that file.
    public var webhookSecret = ""
    public var webhookBytesMax = 26_214_400

    public init() {}

    /// Whether the server must say who each visitor is.
    public var needsVisitors: Bool { !people.isEmpty || !addresses.isEmpty }

    static let settings = makeSettings()

    private static func makeSettings() -> [Setting<ListenerConfig>] {
        var settings: [Setting<ListenerConfig>] = [
            Setting(
                "allow_email", list: \.rules.people.emails, placeholder: "EMAIL", check: VisitorRule.email, isGuard: true,
                "Make visitors log in at the server's provider, and admit this email address."),
            Setting(
                "allow_domain", list: \.rules.people.domains, placeholder: "DOMAIN", check: TenantRule.domain, isGuard: true,
                "Make visitors log in at the server's provider, and admit the email addresses of this domain."),
            Setting(
                "allow_ip", list: \.rules.addresses, placeholder: "BLOCK", check: Rule.addressBlock, isGuard: true,
                "Admit only visitors from this address or CIDR block."),
            Setting(
                "secret_link", \.rules.secretLink, isGuard: true,
                "Admit only visitors who have opened a secret link. The link works for this long, also if the agent restarts."),
            Setting("verify_webhook", \.rules.webhook, "Admit only requests that carry a valid webhook signature of this scheme."),
            Setting(
                "webhook_secret_file", \.rules.webhookSecretFile, placeholder: "FILE", isGuard: true,
                "The file with the webhook's signing secret."),
            Setting(
                "webhook_max_bytes", \.rules.webhookBytesMax, check: Rule.within(1...268_435_456),
                "The largest webhook body. The agent holds it in memory until it has checked the signature. Larger ones get 413."),
        ]
        for index in settings.indices { settings[index].refusesNull = true }
        return settings
    }

    /// Whether a key that came out empty would leave the listener open.
    static func isGuard(_ key: String) -> Bool {
        ["allow_email", "allow_domain", "allow_ip", "secret_link", "webhook_secret_file"].contains { key.hasSuffix($0) }
    }

    func validate(_ path: String, _ kind: ListenerProtocol) throws(ConfigError) {
        if kind != .http, needsVisitors || webhook != .off {
            throw ConfigError("\(path): allow_email, allow_domain, allow_ip and verify_webhook only work for http listeners")
        }
        if kind != .http, secretLink.value != nil { throw ConfigError("\(path).secret_link: only works for http listeners") }
        if (webhook == .off) != webhookSecretFile.isEmpty {
            throw ConfigError("\(path): verify_webhook and webhook_secret_file need each other; set both")
        }
        if addresses.count > 1_024 { throw ConfigError("\(path).allow_ip: has more than 1,024 blocks; merge some") }
    }

    mutating func readFiles<Failure: Error>(
        _ path: String, _ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) {
        if webhookSecretFile.isEmpty { return }
        webhookSecret = try SecretFile.read(webhookSecretFile, "\(path).webhook_secret_file", read)
        let encoded = webhookSecret.utf8.dropFirst(webhookSecret.hasPrefix("whsec_") ? 6 : 0).prefix { $0 != UInt8(ascii: "=") }
        let isBase64 = encoded.allSatisfy { ASCII.isAlphanumeric($0, or: "+/") }
        if webhook == .standard, !isBase64 || encoded.count < 2 || encoded.count % 4 == 1 {
            throw ConfigError("\(path).webhook_secret_file: \(webhookSecretFile): is not whsec_ and Base64; copy the secret again")
        }
    }
}
