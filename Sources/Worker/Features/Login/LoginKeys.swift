// Seals what a login carries through the browser. Any node with the same keys can take the next step, so nothing is stored.
//
// A sealed value is a list of texts, each behind its length, so no text can pass for another. The first is its expiry.

import PikoConfig
import PikoCrypto
import PikoMemory
import PikoReactor
import PikoServerSettings

/// The login settings of one configuration.
final class LoginKeys {
    /// Each has its own key. A changed layout needs a new name.
    enum Purpose: String, CaseIterable {
        case request = "piko login request 1"
        case state = "piko login state 1"
        case target = "piko login target 1"
        case ticket = "piko login ticket 1"
        case session = "piko login session 1"
    }

    struct Provider {
        let config: LoginProvider
        /// Changes with the issuer or client, which ends the provider's sessions.
        let mark: String
        /// Changes with the settings that decide which address and groups a visitor has.
        let terms: String

        init(_ config: LoginProvider) {
            self.config = config
            mark = EndpointPolicy.digest([config.id, config.issuer, config.clientID])
            terms = EndpointPolicy.digest([config.groupsClaim, "\(config.trustsEmail)", "\(config.trustsUnverifiedEmail)"])
        }
    }

    let config: RulesConfig
    let hostName: [UInt8]
    private let providers: [Provider]
    private let marks: [String: String]
    private let boxes: [Purpose: SealedBox]
    private let lifetime: UInt64
    /// A browser sends the same cookie with every request. The key is the start of its random salt.
    private var sessions: [UInt64: OpenedCookie] = [:]

    private final class OpenedCookie {
        let text: [UInt8]
        let session: Session
        let expiry: UInt64

        init(_ text: [UInt8], _ session: Session, expiry: UInt64) {
            self.text = text
            self.session = session
            self.expiry = expiry
        }
    }

    private static let sessionsMax = 4_096
    static let sealedBytesMax = 8_192

    /// Nil if no login is configured.
    init?(_ config: RulesConfig) {
        guard !config.keys.isEmpty, !config.providers.isEmpty else { return nil }
        self.config = config
        hostName = Array(config.hostName.utf8)
        lifetime = UInt64(config.sessionLifetime.components.seconds)
        providers = config.providers.map(Provider.init)
        marks = Dictionary(providers.map { ($0.config.id, $0.mark) }) { first, _ in first }
        let secrets = config.keys.map { Array($0.utf8) }
        boxes = Dictionary(uniqueKeysWithValues: Purpose.allCases.map { ($0, SealedBox(secrets: secrets, purpose: $0.rawValue)) })
    }

    /// Without a name: the one for agents' own rules.
    func provider(named id: String?) -> Provider? { id == nil ? providers[0] : providers.first { $0.config.id == id } }

    /// The provider's mark, without a copy of its settings.
    func mark(ofProvider id: String?) -> String? { id == nil ? providers[0].mark : id.flatMap { marks[$0] } }

    /// Whether the provider at which the visitor logged in is still the same.
    func vouches(for visitor: Visitor) -> Bool {
        guard let login = visitor.login else { return true }
        return providers.contains { $0.mark == login.provider && (login.terms == nil || $0.terms == login.terms) }
    }

    func seal(_ purpose: Purpose, _ fields: [String], until expiry: UInt64) -> String {
        var bytes: [UInt8] = []
        for field in ["\(expiry)"] + fields {
            let text = field.utf8.prefix(0xffff)
            bytes += [UInt8(text.count >> 8), UInt8(text.count & 0xff)] + text
        }
        return Self.text(boxes[purpose]?.seal(bytes, salt: Random.bytes(SealedBox.saltBytes)) ?? [])
    }

    /// Nil if the value is damaged, forged, expired or meant for another purpose.
    func open(_ purpose: Purpose, _ text: [UInt8], now: UInt64) -> (fields: [String], expiry: UInt64)? {
        guard text.count <= Self.sealedBytesMax, let sealed = Base64.url.decode(text.span), var rest = boxes[purpose]?.open(sealed)?[...]
        else { return nil }
        var fields: [String] = []
        while let high = rest.popFirst(), let low = rest.popFirst() {
            let count = Int(high) << 8 | Int(low)
            fields.append(String(decoding: rest.prefix(count), as: UTF8.self))
            rest = rest.dropFirst(count)
        }
        guard let expiry = fields.first.flatMap({ UInt64($0) }), now < expiry else { return nil }
        return (Array(fields.dropFirst()), expiry)
    }

    /// The cookie's value, and how many seconds it lasts.
    func cookie(for session: Session) -> (value: String, seconds: UInt64) {
        (seal(.session, session.fields, until: session.began + lifetime), lifetime)
    }

    /// The session in a cookie. A shorter `session_lifetime` applies to existing sessions too.
    func session(in text: Span<UInt8>, now: UInt64) -> Session? {
        guard (8...Self.sealedBytesMax).contains(text.count) else { return nil }
        var key: UInt64 = 0
        for index in 0..<8 { key = key << 8 | UInt64(text[index]) }
        if let known = sessions[key], SealedBox.isSame(known.text, text) { return now < known.expiry ? known.session : nil }
        let cookie = [UInt8](copying: text)
        guard let (fields, expiry) = open(.session, cookie, now: now), let session = Session(fields: fields) else { return nil }
        guard vouches(for: session.visitor) else { return nil }
        if sessions.count >= Self.sessionsMax { sessions.removeAll(keepingCapacity: true) }
        let end = min(expiry, session.began + lifetime)
        sessions[key] = OpenedCookie(cookie, session, expiry: end)
        return now < end ? session : nil
    }

    /// 43 characters, as PKCE wants them.
    static func randomText() -> String { text(Random.bytes(32)) }

    static func text(_ bytes: [UInt8]) -> String { String(decoding: Base64.url.encode(bytes), as: UTF8.self) }
}
