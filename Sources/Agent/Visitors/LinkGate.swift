// Admits the visitors who have opened a secret link, and cuts their requests and WebSockets when it ends.

internal import PikoBase
internal import PikoMemory
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTransport
internal import PikoWire

/// The guard of one endpoint.
final class LinkGate {
    let id: String
    var link: SecretLink {
        didSet {
            guard link.key != oldValue.key else { return }
            secret = Secret(link.key)
            cutVisitors()
        }
    }
    private var secret: Secret
    /// Set until the link has been compared with a clock that is set.
    var clockWasSet: (() -> Void)?
    /// The public address in the link's file.
    var address = ""
    private let loop: Loop
    /// The admitted requests that still run.
    private var visitors: [ObjectIdentifier: HTTPConnection] = [:]
    private lazy var timer = CallbackTimer(loop) { [weak self] in self?.checkTime() }

    init(_ link: SecretLink, id: String, loop: Loop) {
        (self.link, self.id, self.loop, secret) = (link, id, loop, Secret(link.key))
    }

    /// Call it when the agent has reached a server. A device without a battery clock has usually learnt the time by then.
    func followClock() { if SecretLink.isClockSet { clockWasSet.take()?() } }

    /// Returns false if it has answered the request. Otherwise, call `finished` at the request's end.
    func admits(_ visitor: HTTPConnection) -> Bool {
        followClock()
        if let answer = visitor.withHeadBytes({ answer(visitor.head, $0) }) {
            answer.send(on: visitor)
            return false
        }
        visitors[ObjectIdentifier(visitor)] = visitor
        if !timer.isScheduled { timer.schedule(after: .seconds(1)) }
        return true
    }

    func finished(_ visitor: HTTPConnection) { visitors[ObjectIdentifier(visitor)] = nil }

    private func answer(_ head: Head, _ bytes: Span<UInt8>) -> OwnAnswer? {
        // A route may put a prefix in front.
        let path = bytes.extracting(head.path(in: bytes))
        let isLink = [UInt8](copying: path.extracting(LoggedPath.range(in: path))).reversed().starts(with: SecretLink.path.utf8.reversed())
        if isLink, head.method != .post { return LinkPage.opening }
        let seconds = link.secondsLeft
        let pass = LinkCookie.pass(from: link.key, head, bytes)
        let isKnown = LinkCookie.keys(head, bytes, id: id).contains { secret.matches($0) || Secret(pass).matches($0) }
        guard seconds > 0, isKnown else { return LinkPage.refusal }
        guard !Self.isFromOtherSite(head, bytes) else { return LinkPage.otherSite }
        return isLink ? OwnAnswer(status: 200, fields: LinkCookie.fields(id: id, key: pass, seconds: seconds)) : nil
    }

    /// SameSite does not stop the pages of other users under the same domain. They may only link here.
    private static func isFromOtherSite(_ head: Head, _ bytes: Span<UInt8>) -> Bool {
        func text(_ name: StaticString) -> String? {
            guard let field = head.fields.first(where: { equalsIgnoringCase(bytes, $0.name, name) }) else { return nil }
            return String(decoding: [UInt8](copying: bytes.extracting(field.value)), as: UTF8.self)
        }
        switch text("sec-fetch-site") {
        case "same-origin", "none": return false
        case nil: return head.contains(.origin) && !OriginRewrite.isSameOrigin(head, bytes)
        default: return head.method != .get || text("sec-fetch-dest") != "document"
        }
    }

    /// Reads the wall clock every second, because timers stand still while a laptop sleeps.
    private func checkTime() {
        followClock()
        if link.secondsLeft == 0 { cutVisitors() }
        if !visitors.isEmpty { timer.schedule(after: .seconds(1)) }
    }

    private func cutVisitors() {
        let cut = visitors.values
        visitors = [:]
        for visitor in cut { _ = visitor.revoke(HTTPError(status: 403, reason: "the secret link has expired")) }
    }
}
