// Forward auth: asks another endpoint whether a request may pass. The question poses as a client's connection, so it is routed, retried
// and logged like any request, and uses kept connections.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTransport
import PikoWire

/// A channel that delivers one question and collects the answer.
final class ForwardCheck: Channel {
    private weak var client: ProxyConnection?
    private let visit: Visit
    private let rule: PreparedRule
    private var reader = ResponseReader(to: .get)
    private var isOver = false
    private var timer: CallbackTimer?
    /// What the answer has taken from `room`.
    private var takenBytes = 0

    private static let timeout = Duration.seconds(10)
    private static let bodyBytesMax = 1_048_576
    /// For the bodies of all refusals that this worker is collecting. The start of each is free, so that one endpoint's long answers
    /// can't fail the usual answers of others.
    private static let room = ByteBudget(bytes: 33_554_432)
    private static let freeBytes = 65_536
    private static let unavailable = HTTPError(
        status: 503, reason: "the authentication service is not available", cause: .authUnavailable,
        hint: "check the endpoint that forward_auth names")
    private static let restricted = HTTPError(
        status: 503, reason: "the authentication service is not available", cause: .authUnavailable,
        hint: "the operator's rules restrict the endpoint that forward_auth names")
    private static let otherHost = HTTPError(
        status: 403, reason: "not the endpoint's own host", cause: .misdirected,
        hint: "forward auth needs a host that public_url, a tenant's domain or a route gives to the endpoint")
    /// Fields that describe the request's body or connection, and those that we state ourselves.
    private static let withheld = [
        "host", "content-length", "transfer-encoding", "connection", "upgrade", "expect", "te", "trailer", "max-forwards", "forwarded",
        "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-forwarded-method", "x-forwarded-uri", "x-forwarded-port",
        "x-forwarded-prefix", "x-forwarded-ssl", "x-real-ip", "x-original-url", "x-original-uri", "x-original-method",
        "x-auth-request-redirect",
    ].map(FieldEdits.name)
    /// A check verifies these. Any other copied field states an identity, which a check might trust or echo.
    private static let credentials = ["authorization", "proxy-authorization", "cookie", "x-api-key"]
    private static let ownOfResponse = ["content-length", "transfer-encoding", "connection", "keep-alive", "trailer", "date"]
        .map(FieldEdits.name)

    private init(_ client: ProxyConnection, _ visit: Visit, _ rule: PreparedRule) {
        self.client = client
        self.visit = visit
        self.rule = rule
    }

    deinit { Self.room.giveBack(takenBytes) }

    /// Starts the request's next check. Returns false if none is left. Otherwise the client is answered, or its phases run again.
    static func startNext(
        _ visit: Visit, _ client: ProxyConnection, _ head: borrowing Head, _ bytes: Span<UInt8>, _ origin: Origin,
        _ target: EndpointResolver
    ) throws(HTTPError) -> Bool {
        guard let index = visit.policy.rules[visit.checkedRules...].firstIndex(where: \.hasForwardAuth) else { return false }
        let (port, rule) = (client.port, visit.policy.rules[index])
        let name = (rule.isOperators ? "" : target.tenant.map { "\($0.id)/" } ?? "") + rule.config.forwardAuth.endpointID
        // The question skips the rules of the endpoint that it asks, and a tenant must not skip the operator's.
        if !rule.isOperators, port.authentications.visitors.isRestricted(name) { throw restricted }
        // Only the services in this node's own configuration are withheld from users, and from later tenants of their name.
        if rule.isOperators, rule.source != .settings {
            let owner = port.hosts.places.map.owner(ofEndpoint: name)
            if owner.user != nil || owner.tenant != nil { throw unavailable }
        }
        if port.authentications.visitors.hasClosedOwner(name) { throw unavailable }
        let host = String(decoding: EndpointName.host(from: head, bytes: bytes), as: UTF8.self)
        guard EndpointHosts.isOwn(host, of: target, visit.policy, port) else { throw otherHost }
        visit.checkedRules = index + 1
        let check = ForwardCheck(client, visit, rule)
        check.timer = CallbackTimer(port.context.loop) { [check] in check.conclude() }
        check.timer?.schedule(after: timeout)
        let isSecure = client.forwarding == .replace || !head.contains(.xForwardedProto) ? client.isSecure : saysHTTPS(head, bytes)
        let arrival = Arrival(listener: .proxy, peer: visit.address.map { PeerAddress(ip: $0, port: 0) } ?? origin.peer)
        let supplied = visit.edits.added + TokenGuard.line(of: visit.authorizations, to: target, for: client)
        let asker = ProxyConnection(
            port, arrival, channel: check, input: check.question(to: name, head, bytes, adding: supplied, isSecure: isSecure))
        asker.isSecure = isSecure
        port.connections.track(asker)
        asker.start()
        return true
    }

    private static func saysHTTPS(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        head.firstValue(of: .xForwardedProto).map { equalsIgnoringCase(bytes, $0.prefix(5), "https") } ?? false
    }

    private static func isOwn(_ field: HeaderField, _ bytes: Span<UInt8>) -> Bool {
        equalsIgnoringCase(bytes, field.name.prefix(7), "x-piko-", foldingUnderscores: true)
    }

    private static func line(_ field: HeaderField, _ bytes: Span<UInt8>) -> [UInt8] {
        [UInt8](copying: bytes.extracting(field.name.lowerBound..<field.value.upperBound)) + [0x0d, 0x0a]
    }

    /// Whether the field has credentials that the request loses only because this check or a later one may replace them.
    /// A field that an earlier check supplies stays hidden, because this check may rely on it.
    private func isCredentialToCheck(_ field: HeaderField, _ bytes: Span<UInt8>) -> Bool {
        let (rules, index) = (visit.policy.rules, visit.checkedRules - 1)
        return Self.credentials.contains(BrowserRequest.text(bytes, field.name).lowercased())
            && FieldEdits.isNamed(field, bytes, anyOf: rules[index...].flatMap(\.copied))
            && !FieldEdits.isNamed(field, bytes, anyOf: rules[..<index].flatMap(\.copied) + rules.flatMap(\.request.dropped))
    }

    /// The client's fields after the header rules. X-Forwarded-For is added when the question is sent on.
    /// `supplied`: the lines that rules and earlier checks add.
    private func question(to name: String, _ head: borrowing Head, _ bytes: Span<UInt8>, adding supplied: [UInt8], isSecure: Bool)
        -> ByteBuffer
    {
        let (host, tenant) = (head.hostRange.map { BrowserRequest.text(bytes, $0) } ?? "", NameSearch.tenant(name))
        var text = ByteBuffer()
        text.append("GET \(rule.config.forwardAuth.path) HTTP/1.1\r\nHost: \(host)\r\nx-piko-endpoint: \(NameSearch.ownName(name))\r\n")
        text.append(HopProof.tenantField(Array(tenant.utf8)).span)
        text.append("X-Forwarded-Method: \(BrowserRequest.text(bytes, head.methodRange))\r\nX-Forwarded-Host: \(host)\r\n")
        text.append("X-Forwarded-Proto: \(isSecure ? "https" : "http")\r\nX-Forwarded-Uri: ")
        HeadWriter.writeTarget(head, bytes, into: &text)
        text.append("\r\n")
        var dropped = visit.edits.dropped[...]
        for field in head.fields {
            let isDropped = dropped.first == field.name.lowerBound
            if isDropped {
                dropped.removeFirst()
                guard isCredentialToCheck(field, bytes) else { continue }
            }
            if field.isConnectionNamed || Self.isOwn(field, bytes) || FieldEdits.isNamed(field, bytes, anyOf: Self.withheld) { continue }
            var line: [UInt8] = []
            if isDropped, field.known == .cookie {
                LoginCookie.appendOthers(in: field.value, bytes, to: &line)
            } else {
                line = Self.line(field, bytes)
            }
            text.append(line.span)
        }
        // The rule's own service gets the values that another owner's service does not.
        let values = rule.isForOwner ? [] : rule.request.lines.flatMap(\.line)
        let added = supplied + values + HiddenFields.field(visit.policy.hiddenNames)
        text.append(added.span)
        text.append("\r\n")
        return text
    }

    // MARK: The answer

    override var isWritable: Bool { true }

    override func write(_ bytes: Span<UInt8>) {
        guard !isOver else { return }
        let isValid = (try? reader.read(bytes)) != nil
        if !isValid || reader.bodyBytes > Self.bodyBytesMax || reader.response?.isComplete == true || !keepBody() { end() }
    }

    /// Only a refusal's body goes to the client. Returns false if there is no room for it.
    private func keepBody() -> Bool {
        if (200..<300).contains(reader.response?.status ?? 0) { reader.response?.body = [] }
        let more = max(0, (reader.response?.body.count ?? 0) - Self.freeBytes - takenBytes)
        guard Self.room.take(more) else { return false }
        takenBytes += more
        return true
    }

    override func close() { end() }
    override func abort() { end() }

    /// The asking connection is in the middle of a call, so the rest happens in a later turn.
    private func end() {
        isOver = true
        timer?.schedule(after: .zero)
    }

    private func conclude() {
        isOver = true
        timer = nil
        delegate.take()?.channelFailed(self, error: .reset)
        guard let client, client.isRouting, client.request.visit === visit else { return }
        guard let response = reader.response, response.isComplete, response.status < 500, !response.head.contains(.xPikoCause) else {
            return client.respondError(Self.unavailable)
        }
        let headBytes = response.headBytes
        let bytes = headBytes.span
        var lines: [UInt8] = []
        var authorizations: [[UInt8]] = []
        let isAllowed = (200..<300).contains(response.status)
        let overruled = isAllowed ? visit.policy.overruledCopies[visit.checkedRules - 1] : []
        var namesVisitor = false
        // The operator's service may well set a cookie for the whole domain.
        let shared = rule.isOperators ? [] : client.port.cookies.check(response.head, bytes, for: client)
        for field in response.head.fields where !Self.isOwn(field, bytes) {
            if !isAllowed, visit.policy.crossOrigin != nil, CrossOriginPolicy.isOwn(field, bytes) { continue }
            if field.known == .setCookie {
                // After a 2xx, the cookie renews the visitor's session.
                if !LoginCookie.isOurs(bytes, field.value), !shared.contains(field.name.lowerBound) {
                    visit.cookieLines += Self.line(field, bytes)
                }
            } else if FieldEdits.isNamed(field, bytes, anyOf: isAllowed ? rule.copied : Self.ownOfResponse) == isAllowed {
                namesVisitor = true
                if FieldEdits.isNamed(field, bytes, anyOf: overruled) { continue }
                if field.known == .authorization {
                    authorizations.append([UInt8](copying: bytes.extracting(field.value)))
                } else {
                    lines += Self.line(field, bytes)
                }
            }
        }
        guard isAllowed else {
            lines += TokenGuard.line(of: authorizations, for: client)
            return OwnAnswer(status: response.status, fields: lines, body: response.body, cause: .authRefused).send(on: client)
        }
        // The check may have public paths of its own. On those, it names no visitor.
        if !namesVisitor { visit.isStranger = true }
        if rule.isForOwner {
            visit.edits.added += lines
            visit.authorizations += authorizations
        }
        client.lookedUp()
    }
}
