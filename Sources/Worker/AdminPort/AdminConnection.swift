// The admin port: health, readiness, metrics, status, the page for people. What only the supervisor knows is asked over the control socket; what
// another node is to answer (`?forward=`) is asked of that node.

import PikoBase
import PikoControl
import PikoJSON
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// One connection of the admin port, or of `admin.host`.
final class AdminConnection: HTTPConnection, TrackedConnection {
    private let port: AdminPort
    private var statusRequest: UInt64?
    private var entries: [StatusEntry] = []
    private var report = ByteBuffer()
    /// What a request waits for, and how long.
    private var route = AdminRoute.health
    private var path = ""
    /// The request that waits while the supervisor checks its admin key.
    private var unchecked: AdminTarget?
    private var forward: AdminForward?
    private var forwardedTo = ""
    private var timer: CallbackTimer?
    /// The metrics that are being written, how far, and what of.
    private var metrics = ByteBuffer()
    private var metricsPart = 0
    private var isOpenMetrics = false
    private var traffic: [TrafficEntry] = []
    let listener: ListenerKind
    var trackedIndex = -1
    let isRelayed = false

    private let peer: PeerAddress
    /// The admin host that the connection was made for. Nil at the admin port.
    private let serverName: String?

    /// The time for what another node answers, and for what the supervisor does.
    private static let forwardTime = Duration.seconds(15)
    private static let reportTime = Duration.seconds(5)

    init(_ port: AdminPort, _ arrival: Arrival, channel: Channel, input: consuming ByteBuffer) {
        self.port = port
        peer = arrival.peer
        listener = arrival.listener
        serverName = arrival.isForAdminHost ? port.connections.entrances.roles.adminHost : nil
        super.init(port.context, channel: channel, clientHost: arrival.peer.hostText, input: input)
    }

    override func movedAway(descriptor: consuming OwnedDescriptor, input: Span<UInt8>) {
        port.connections.moveOn(self, descriptor, peer: peer, input: input)
    }

    override func requestArrived() {
        let target = AdminTarget(withHeadBytes { bytes in ReservedPath.text(bytes.extracting(head.originTarget)) ?? "" })
        unchecked = nil
        if let serverName { return serveAtHost(target, serverName: serverName) }
        let route = AdminRoute(path: target.path)
        let key = withHeadBytes { APIAccess.key(head, $0) }
        let isHidden = port.hides(route, from: peer)
        if isHidden, key == nil, !isFromNode {
            return respondError(status: 403, "public addresses need an admin key here; send one, or set admin.auth or admin.access.allow")
        }
        if route == .api { return readCall() }
        guard port.authentications.admin.isEnabled || isHidden, let key else { return serve(target, hasKey: false) }
        serve(target, afterChecking: key)
    }

    private func serveAtHost(_ target: AdminTarget, serverName: String) {
        let route = AdminRoute(path: target.path)
        responseEdits.fields += AdminHostGate.fields
        let key: String?
        do throws(HTTPError) {
            key = try withHeadBytes { bytes throws(HTTPError) in
                try port.gate.checkConnection(head, bytes, serverName: serverName, from: peer, port.connections.entrances)
                return try port.gate.key(head, bytes, for: route)
            }
        } catch {
            port.refusedAtHost(error, hadKey: withHeadBytes { APIAccess.key(head, $0) != nil }, from: peer)
            // The host may have changed, and this connection can serve no other.
            if error.status == 421 { finishSoon() }
            return respondError(error)
        }
        guard let key else { return serve(AdminTarget(target.path), hasKey: false) }
        if route == .api { return readCall() }
        responseEdits.fields += "Cache-Control: no-store\r\n".utf8
        serve(target, afterChecking: key)
    }

    private func serve(_ target: AdminTarget, afterChecking key: String) {
        var call = APICall(method: "GET", target: APICall.root + "access")
        (call.key, call.client, unchecked) = (key, peer.ip?.description ?? "", target)
        send(call)
    }

    private func readCall() {
        var call: APICall
        do throws(HTTPError) {
            call = try withHeadBytes { bytes throws(HTTPError) in try APIAccess.call(head, bytes, from: peer, port.authentications) }
        } catch {
            return respondError(status: error.status, error.reason)
        }
        guard call.key != nil else { return send(call) }
        guard port.questions.beginBody(self, mayBeLong: call.bodyLimit > APICall.bodyBytesMax) else { return refuseCall() }
        limitRouting(until: context.loop.now + Self.forwardTime)
        HeldBody.hold(
            self, bytesMax: call.bodyLimit, reserve: { _ in true }, see: { call.body += [UInt8](copying: $0) },
            done: { [unowned self] error in
                port.questions.endBody(self)
                if let error { respondError(status: error.status, error.reason) } else { send(call) }
            })
    }

    func refuseCall() {
        // Waiting for the rest of the body would keep its memory.
        if HeldBody.cancel(self) { finishSoon() }
        if isRouting { respondError(status: 429, "too many API requests at once; try again") }
    }

    override func routingTimedOut() {
        port.questions.endBody(self)
        if HeldBody.cancel(self) { respondError(status: 408, "the body took too long") }
    }

    private func send(_ call: APICall) {
        route = .api
        report.removeAll()
        statusRequest = port.questions.call(self, call)
        if statusRequest == nil { return refuseCall() }
        waitFor(Self.forwardTime)
    }

    private func callAnswered(_ status: UInt16) {
        let answer = [UInt8](copying: report.span)
        report = ByteBuffer()
        if let target = unchecked.take(), status == 200 { return serve(target, hasKey: true) }
        let end = answer.firstIndex(of: 0x0A) ?? -1
        if end > 0 { responseEdits.fields += answer[..<end] + [0x0D, 0x0A] }
        let body = answer[(end + 1)...]
        respond(status: Int(status), contentType: "application/json; charset=utf-8", fields: APIAccess.fields, body: body.span)
    }

    private func serve(_ target: AdminTarget, hasKey: Bool) {
        do throws(HTTPError) {
            if !hasKey { try authorise(target) }
        } catch {
            respondError(status: error.status, error.reason)
            return
        }
        guard let route = AdminRoute(path: target.path) else { return notFound() }
        guard head.method == .get || head.method == .head else {
            respondError(status: 405, "method not allowed")
            return
        }
        self.route = route
        path = target.path
        if let node = target.forward, node != "local", node != port.nodeID {
            guard !node.isEmpty, !route.isOfPage else { return notFound() }
            forwardedTo = node
            waitFor(Self.forwardTime)
            statusRequest = port.questions.dial(self, node: node)
            return
        }
        switch route {
        case .health:
            respond(status: 200, contentType: "text/plain", body: Span())
        case .ready:
            let isReady = port.admission.isReady || target.isReadyThroughDelay && port.admission.isInShutdownDelay
            respond(status: isReady ? 200 : 503, contentType: "text/plain", body: Span())
        case .metrics: ask("metrics")
        case .api: notFound()
        case .openAPI: serveOpenAPI()
        case .endpoints:
            entries = []
            statusRequest = port.questions.askStatus(self, kind: .endpoints)
        case .report(let path): ask(path)
        case .page(let page):
            var text = ByteBuffer()
            page.append(to: &text)
            respond(status: 200, contentType: page.contentType, fields: AdminPage.fields, body: text.span)
        case .pageMoved:
            respond(status: 308, contentType: "text/plain", fields: AdminPage.moved, body: Span())
        }
    }

    /// What is open to everybody needs no token. Another node has asked for the client's.
    private func authorise(_ target: AdminTarget) throws(HTTPError) {
        guard port.authentications.admin.isEnabled else { return }
        if target.forward == nil, let route = AdminRoute(path: target.path), route.isOpen { return }
        if isFromNode { return }
        try withHeadBytes { bytes throws(HTTPError) in
            _ = try port.authentications.admin.authorise(head, bytes, endpoint: nil, port.authentications)
        }
    }

    private var isFromNode: Bool {
        let now = SystemClock.unixSeconds
        return withHeadBytes { bytes in
            port.hopProof.judge(head, bytes, endpoint: [], tenant: [], now: now, isMember: { port.nodes.isMember(peer) }) == .node
        }
    }

    private func serveOpenAPI() {
        guard let text = port.openAPI else { return ask(StatusRoute.openAPI.rawValue) }
        respond(status: 200, contentType: "application/json", fields: AdminPage.fields, body: text.span)
    }

    private func notFound() {
        let body = Array("404 page not found".utf8)
        respond(status: 404, contentType: "text/plain", body: body.span)
    }

    private func waitFor(_ time: Duration) {
        let timer = CallbackTimer(context.loop) { [unowned self] in timeIsUp() }
        timer.schedule(after: time)
        self.timer = timer
    }

    private func ask(_ report: String) {
        self.report.removeAll()
        waitFor(Self.reportTime)
        statusRequest = port.questions.ask(self) { ControlPacket(.reportRequest(request: $0, path: report)) }
    }

    private func timeIsUp() {
        let waitsForNode = forward != nil || statusRequest.map(AdminQuestions.isDial) ?? false
        endWaiting()
        guard isRouting else { return }
        if route == .metrics, !waitsForNode { return respondMetrics() }
        respondError(status: 504, "upstream timeout")
    }

    private func endWaiting() {
        timer = nil
        forward?.close()
        forward = nil
        if let statusRequest { port.questions.abandon(statusRequest) }
        statusRequest = nil
    }

    // MARK: What comes of it

    /// A page of the supervisor's answer.
    func statusPage(_ page: [StatusEntry], isLast: Bool) {
        entries += page
        guard isLast, isRouting else { return }
        statusRequest = nil
        var text = ByteBuffer()
        text.append("{")
        for (index, entry) in entries.enumerated() {
            if index > 0 { text.append(",") }
            JSONValue.write(entry.name, into: &text)
            text.append(":")
            text.appendDecimal(entry.value)
        }
        text.append("}")
        entries = []
        respond(status: 200, contentType: "application/json; charset=utf-8", body: text.span)
    }

    /// A page of a report.
    func reportPage(_ status: UInt16, _ page: [UInt8], isLast: Bool) {
        report.append(page.span)
        guard isLast, isRouting else { return }
        statusRequest = nil
        endWaiting()
        if route == .api { return callAnswered(status) }
        if route == .openAPI, status == 200 {
            port.openAPI = [UInt8](copying: report.span)
            report = ByteBuffer()
            return serveOpenAPI()
        }
        if route == .metrics {
            if status != 200 { report.removeAll() }
            return respondMetrics()
        }
        respond(status: Int(status), contentType: "application/json; charset=utf-8", body: report.span)
        report.removeAll()
    }

    /// The metrics of this node, a part in each turn; those of its cluster, when the supervisor said them, are in `report`.
    private func respondMetrics() {
        metrics.removeAll()
        metricsPart = 0
        isOpenMetrics = takesOpenMetrics
        let timer = CallbackTimer(context.loop) { [unowned self] in renderMetrics() }
        self.timer = timer
        renderMetrics()
    }

    private func renderMetrics() {
        guard isRouting else { return }
        var part = ByteBuffer()
        if port.telemetry.renderMetrics(part: metricsPart, of: &traffic, into: &part) {
            addMetrics(part.span)
            metricsPart += 1
            timer?.schedule(after: .zero)
            return
        }
        timer = nil
        traffic = []
        addMetrics(report.span)
        report.removeAll()
        if isOpenMetrics { OpenMetricsText.end(&metrics) }
        respond(status: 200, contentType: isOpenMetrics ? OpenMetricsText.contentType : MetricsText.contentType, body: metrics.span)
        metrics = ByteBuffer()
    }

    private func addMetrics(_ part: Span<UInt8>) {
        if isOpenMetrics {
            OpenMetricsText.write(part, port.telemetry.exemplars, into: &metrics)
        } else {
            metrics.append(part)
        }
    }

    /// Whether the client names OpenMetrics among what it takes.
    private var takesOpenMetrics: Bool {
        withHeadBytes { bytes in
            let fields = head.fields
            for index in fields.indices {
                guard Self.isAccept(bytes.extracting(fields[index].name)) else { continue }
                let value = ReservedPath.text(bytes.extracting(fields[index].value)) ?? ""
                if value.split(separator: ",").contains(where: Self.isOpenMetrics) { return true }
            }
            return false
        }
    }

    /// Whether a range of media (RFC 9110 section 12.5.1) is OpenMetrics, and not one that is refused.
    private static func isOpenMetrics(_ range: Substring) -> Bool {
        let parts = range.split(separator: ";").map { $0.filter { $0 != " " }.lowercased() }
        return parts.first == "application/openmetrics-text" && !parts.contains { ["q=0", "q=0.0", "q=0.00", "q=0.000"].contains($0) }
    }

    private static func isAccept(_ name: Span<UInt8>) -> Bool {
        equalsIgnoringCase(name, name.indices, "accept")
    }

    /// The other node's admin port, or why there is no connection to it: 0 when it is not known.
    func dialed(_ descriptor: consuming OwnedDescriptor?, code: UInt32) {
        statusRequest = nil
        guard isRouting else { return }
        guard let descriptor else {
            endWaiting()
            if code == 0 { return notFound() }
            return respondError(status: 502, "upstream unreachable")
        }
        let isRelayed = AdminForward.isRelayed(descriptor)
        guard let channel = try? isRelayed ? Stream(context.loop, adopting: descriptor) : port.tls.channelToNode(descriptor, .admin) else {
            endWaiting()
            return respondError(status: 502, "upstream unreachable")
        }
        let proof = port.hopProof.adminFields(path: path, now: SystemClock.unixSeconds)
        forward = AdminForward(context.loop, channel, path: path, fields: proof) { [unowned self] answer in
            port.nodes.adminAsked(forwardedTo, over: channel, hasAnswered: answer != nil)
            forward = nil
            endWaiting()
            guard isRouting else { return }
            guard let answer else { return respondError(status: 502, "upstream unreachable") }
            respond(status: answer.status, contentType: answer.contentType, body: answer.body.span)
        }
        // The supervisor reads no HTTP, so it needs the end of the stream to find the end of the request.
        if isRelayed { channel.finish() }
    }

    override func connectionClosed() {
        port.questions.endBody(self)
        endWaiting()
        port.connections.untrack(self)
    }
}
