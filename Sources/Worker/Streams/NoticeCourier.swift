// Carries an `AgentNotice` to all workers of a node. Another node gets it at its proxy port, and that worker tells its siblings.

import PikoBase
import PikoControl
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// Sends and receives this worker's notices.
final class NoticeCourier {
    private struct Request {
        let timer: CallbackTimer
        var forward: AdminForward?
    }

    /// The notices for one node.
    private final class Outbox {
        var waiting: [AgentNotice] = []
        var open: [UInt64: Request] = [:]
    }

    private unowned let port: ProxyPort
    private var outboxes: [String: Outbox] = [:]
    private var lastRequest: UInt64 = 0
    private lazy var sender = CallbackTimer(port.context.loop) { [unowned self] in sendWaiting() }
    let ownNode: UInt64
    var received: (AgentNotice) -> Void = { _ in }

    private static let pathPrefix = "/_piko/v1/notice/"
    private static let openMax = 16
    private static let waitingMax = 1_024
    /// One endpoint's agents must not crowd out the notices of others.
    private static let waitingPerEndpointMax = 32
    private static let timeout = Duration.seconds(3)

    init(_ port: ProxyPort) {
        self.port = port
        ownNode = NodeHash.of(port.hopProof.nodeID)
    }

    /// Tells the nodes that have tunnels of the endpoint, whose route must be known. Returns false if there is none.
    @discardableResult
    func tellServers(of endpoint: Endpoint, _ kind: AgentNotice.Kind) -> Bool {
        let notice = AgentNotice(endpoint.name, kind)
        let nodes = endpoint.remote.compactMap { port.nodes.node($0.node) }
        for node in nodes { enqueue(notice, for: node) }
        let isServedHere = endpoint.route?.contains { $0.tunnels > 0 } ?? false
        if isServedHere { tellOwnNode(notice) }
        return isServedHere || !nodes.isEmpty
    }

    func tell(node mark: UInt64, _ notice: AgentNotice) {
        if mark == ownNode { return tellOwnNode(notice) }
        for node in port.nodes.all where node.mark == mark { enqueue(notice, for: node) }
    }

    func tellAll(_ notice: AgentNotice) {
        for node in port.nodes.all { enqueue(notice, for: node) }
        tellOwnNode(notice)
    }

    private func tellOwnNode(_ notice: AgentNotice) {
        port.siblings.tellAll(notice)
        received(notice)
    }

    /// Takes the request and returns true if it is another node's notice. For anyone else the path does not exist.
    func answers(_ client: ProxyConnection) -> Bool {
        guard let path = client.nodePath(below: Self.pathPrefix) else { return false }
        if let notice = AgentNotice(text: path.dropFirst(Self.pathPrefix.count)) { tellOwnNode(notice) }
        client.respond(status: 200, contentType: "text/plain", body: Span())
        return true
    }

    // MARK: To other nodes

    private func enqueue(_ notice: AgentNotice, for node: PeerNode) {
        guard node.status != .unreachable else { return }
        let outbox = outboxes[node.id] ?? Outbox()
        outboxes[node.id] = outbox
        let similar = outbox.waiting.filter { $0.endpoint.utf8.elementsEqual(notice.endpoint.utf8) }
        if similar.contains(notice) { return }
        guard outbox.waiting.count < Self.waitingMax, similar.count < Self.waitingPerEndpointMax else {
            return port.telemetry.count(stream: .noticesDropped)
        }
        outbox.waiting.append(notice)
        sender.schedule(after: .zero)
    }

    private func sendWaiting() {
        for (node, outbox) in outboxes {
            while outbox.open.count < Self.openMax, !outbox.waiting.isEmpty { send(outbox.waiting.removeFirst(), to: node, outbox) }
            if outbox.open.isEmpty { outboxes[node] = nil }
        }
    }

    private func send(_ notice: AgentNotice, to node: String, _ outbox: Outbox) {
        lastRequest += 1
        let request = lastRequest
        let timer = CallbackTimer(port.context.loop) { [unowned self] in finish(request, in: outbox, isDelivered: false) }
        timer.schedule(after: Self.timeout)
        outbox.open[request] = Request(timer: timer)
        port.nodes.open(to: node) { [unowned self] channel in
            guard let channel else { return finish(request, in: outbox, isDelivered: false) }
            guard outbox.open[request] != nil else { return channel.abort() }
            let path = Self.pathPrefix + notice.text
            let fields = port.hopProof.adminFields(path: path, now: SystemClock.unixSeconds)
            let forward = AdminForward(port.context.loop, channel, path: path, fields: fields) { [unowned self] answer in
                finish(request, in: outbox, isDelivered: answer?.status == 200)
            }
            outbox.open[request]?.forward = forward
        }
    }

    private func finish(_ number: UInt64, in outbox: Outbox, isDelivered: Bool) {
        guard let request = outbox.open.removeValue(forKey: number) else { return }
        request.timer.cancel()
        request.forward?.close()
        if !isDelivered { port.telemetry.count(stream: .noticesDropped) }
        sender.schedule(after: .zero)
    }
}
