// Checks and makes the signatures of webhooks. Every scheme is HMAC-SHA-256 over the raw body, behind a prefix. Pure.

internal import PikoConfig
internal import PikoCrypto
internal import PikoMemory
internal import PikoText

/// One scheme with its secret.
struct WebhookSignature {
    private let scheme: WebhookScheme
    private let key: [UInt8]

    /// How far a signed time may be from ours, in both directions.
    private static let secondsMax: UInt64 = 300
    /// Senders list a few signatures while they rotate a secret.
    private static let signaturesMax: Int = 16
    /// Svix signs as Standard Webhooks does, under its own header names.
    private static let spellings = ["webhook-", "svix-"]

    /// Nil if the listener verifies no webhooks.
    init?(_ scheme: WebhookScheme, secret: String) {
        guard scheme != .off else { return nil }
        self.scheme = scheme
        var bytes: [UInt8] = Array(secret.utf8)
        if scheme == .standard {
            let text: [UInt8] = bytes.dropFirst(secret.hasPrefix("whsec_") ? 6 : 0).filter { $0 != UInt8(ascii: "=") }
            // A last digit may have spare bits, which the decoder would refuse.
            let padded: [UInt8] = text + repeatElement(UInt8(ascii: "A"), count: (4 - text.count % 4) % 4)
            bytes = Base64.standard.decode(padded.span).map { Array($0.prefix(text.count * 3 / 4)) } ?? bytes
        }
        key = bytes
    }

    /// Starts the code of a request. The caller adds the body.
    func begin(_ message: MessageText) -> RunningCode { begin(time: claim(message).time ?? "", id: Self.standard("id", message) ?? "") }

    /// Why the request is refused; nil if its signature is good. `now`: seconds since 1970.
    func problem(_ message: MessageText, code: RunningCode, now: UInt64) -> StaticString? {
        let (time, given) = claim(message)
        guard !given.isEmpty, scheme != .standard || Self.standard("id", message) != nil else { return "webhook signature missing" }
        guard let wanted: Secret = text(of: code).map({ Secret($0) }) else { return "webhook signature cannot be checked" }
        guard given.prefix(Self.signaturesMax).contains(where: { wanted.matches(Array($0.utf8)) }) else { return "webhook signature wrong" }
        guard let time else { return nil }
        return UInt64(time).map { max($0, now) - min($0, now) <= Self.secondsMax } == true ? nil : "webhook timestamp too old or too new"
    }

    /// A signed header of Standard Webhooks. Nil if its copies disagree, because the service might read one that was not checked.
    private static func standard(_ name: String, _ message: MessageText) -> String? {
        let names = spellings.map { $0 + name }
        let values = message.headers.filter { names.contains($0.key) }.map { $0.value }
        return values.allSatisfy { $0 == values[0] } ? values.first : nil
    }

    /// The signed time, if the scheme has one, and the signatures.
    private func claim(_ message: MessageText) -> (time: String?, signatures: [String]) {
        func items(_ header: String, _ separator: Character, _ prefix: String) -> [String] {
            let parts: [Substring] = (message[header] ?? "").split(separator: separator).map { $0.drop { $0 == " " } }
            return parts.filter { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }
        }
        return switch scheme {
        case .off: (nil, [])
        case .github: (nil, items("x-hub-signature-256", " ", "sha256="))
        case .stripe: (items("stripe-signature", ",", "t=").first ?? "", items("stripe-signature", ",", "v1="))
        case .slack: (message["x-slack-request-timestamp"] ?? "", items("x-slack-signature", " ", "v0="))
        case .shopify: (nil, items("x-shopify-hmac-sha256", " ", "") + items("shopify-hmac-sha256", " ", ""))
        case .standard: (Self.standard("timestamp", message) ?? "", Self.spellings.flatMap { items($0 + "signature", " ", "v1,") })
        }
    }

    private func begin(time: String, id: String) -> RunningCode {
        let prefix: String =
            switch scheme {
            case .off, .github, .shopify: ""
            case .stripe: "\(time)."
            case .slack: "v0:\(time):"
            case .standard: "\(id).\(time)."
            }
        let code: RunningCode = RunningCode(key: key)
        let bytes: [UInt8] = prefix.latin1
        code.add(bytes.span)
        return code
    }

    private func text(of running: RunningCode) -> String? {
        guard let code: [UInt8] = running.finish() else { return nil }
        return scheme == .shopify || scheme == .standard ? code.base64 : Hex.encode(code)
    }

    /// Replaces the request's signature and time, as its sender would write them now.
    func sign(_ message: inout MessageText, body: [UInt8], now: UInt64) {
        let id: String = Self.standard("id", message) ?? "msg_\(now)"
        let code: RunningCode = begin(time: "\(now)", id: id)
        code.add(body.span)
        let value: String = text(of: code) ?? ""
        let used = Self.spellings.filter { spelling in message.headers.contains { $0.key.hasPrefix(spelling) } }
        let lines: [(String, String)] =
            switch scheme {
            case .off: []
            // The SHA-1 signature would be outdated after an edit.
            case .github: [("X-Hub-Signature-256", "sha256=\(value)"), ("X-Hub-Signature", "")]
            case .stripe: [("Stripe-Signature", "t=\(now),v1=\(value)")]
            case .slack: [("X-Slack-Signature", "v0=\(value)"), ("X-Slack-Request-Timestamp", "\(now)")]
            case .shopify: [("X-Shopify-Hmac-SHA256", value), ("Shopify-Hmac-SHA256", message["shopify-hmac-sha256"] == nil ? "" : value)]
            case .standard:
                (used.isEmpty ? ["webhook-"] : used).flatMap {
                    [("\($0)id", id), ("\($0)timestamp", "\(now)"), ("\($0)signature", "v1,\(value)")]
                }
            }
        for (name, text) in lines { message.set(HeaderLine(name, text)) }
    }
}
