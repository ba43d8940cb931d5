// The webhook that tells the operator of outages and problems.

import PikoConfig
import PikoMemory

/// The keys under `events`. Workers never get them.
public struct EventsConfig: Equatable, Sendable {
    public var url = ""
    public var secret = ""
    public var includesUsers = false

    private static let secretPrefix = "whsec_"
    private static let secretHint = "make one with: echo whsec_$(openssl rand -base64 32)"

    public init() {}

    public var isEnabled: Bool { !url.isEmpty }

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
        Setting("users", \.includesUsers, "Also send messages about the outages of invited users' shares."),
    ]

    func validate() throws(ConfigError) {
        if isEnabled, FetchURL(url) == nil {
            throw ConfigError("events.url: must be an http or https URL without a user name, spaces or a fragment")
        }
        if isEnabled, secret.isEmpty { throw ConfigError("events.secret: is missing, and events.url needs it; \(Self.secretHint)") }
        if !secret.isEmpty, key == nil { throw ConfigError("events.secret: must be 24 to 64 bytes in Base64; \(Self.secretHint)") }
    }
}
