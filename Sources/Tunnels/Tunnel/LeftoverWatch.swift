// Follows the streams that a listener's current session does not vouch for: those of earlier sessions, and those at other nodes.
//
// Only the agent knows when nothing is left of a broken session, so it tells the server, which cuts the visitors' ends. Only the cluster
// knows when a node is gone for good, so the agent asks, and cuts the service's ends. See docs/dev/protocol-notices.md.

internal import PikoBase
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTransport

/// The server's numbers for a session and for its node.
struct SessionName {
    let session: UInt64
    let node: UInt64
}

/// Watches the leftovers of one listener.
final class LeftoverWatch {
    /// A session that is over.
    private struct Ended {
        let name: SessionName
        /// Whether the server may not know of its end, or of the end of its data connections.
        var isBroken: Bool
        var hasMoved = false
    }

    private unowned let listener: TunnelListener
    private let loop: Loop
    private let interval: Duration
    private var ended: [Ended] = []
    /// The `lost` calls that the server has yet to answer.
    private var losses: [[UInt8]] = []
    private var quickReviews = 0
    /// The sessions and data connections that a failover may have killed.
    private var suspects: [ObjectIdentifier: FailoverWatch] = [:]
    /// A stopping listener ends with its last connection, which a review may cut.
    private lazy var timer = CallbackTimer(loop) { [unowned self] in withExtendedLifetime(listener) { review() } }

    private static let endedMax = 64
    /// After a new session, the old connections soon show whether they live.
    private static let quickInterval = Duration.seconds(2)
    private static let quickReviewCount = 8

    init(_ listener: TunnelListener, loop: Loop, keepAlive: Duration) {
        self.listener = listener
        self.loop = loop
        interval = keepAlive / 4
    }

    private var connections: [DataConnection] { listener.pool?.busyConnections ?? [] }

    /// A data connection at another node has got a stream, or the listener drains.
    func wake() { if !timer.isScheduled { timer.schedule(after: interval) } }

    /// Finds out soon which connections have survived a reconnect or a change of the network.
    func probe() {
        for connection in connections { connection.probe() }
        reviewQuickly()
    }

    func sessionEnded(_ session: TunnelSession, isBroken: Bool) {
        if let name = session.name, session.wasUsed { ended = ended.suffix(Self.endedMax - 1) + [Ended(name: name, isBroken: false)] }
        // Whatever broke it may have broken the data connections of earlier sessions too.
        if isBroken { for index in ended.indices { ended[index].isBroken = true } }
        reviewQuickly()
    }

    private func reviewQuickly() {
        quickReviews = Self.quickReviewCount
        timer.schedule(after: Self.quickInterval)
    }

    private func review() {
        cutStranded()
        if listener.isStopping {
            passLosses()
        } else {
            guard let line = listener.current?.calls else { return }
            reportLoss(on: line)
        }
        let hasAsked = ask(about: suspectNodes.map { String($0) })
        if ended.isEmpty, losses.isEmpty, !hasAsked, listener.retired.isEmpty { return }
        quickReviews = max(0, quickReviews - 1)
        timer.schedule(after: quickReviews > 0 || !suspects.isEmpty ? Self.quickInterval : interval)
    }

    /// Makes a call for a listener that this one has replaced. A question is repeated by its sender, but a loss is told only once.
    func adopt(call: [UInt8]) {
        guard let fields = JSONValue(document: call) else { return }
        if fields.text("call") == "lost" {
            add(loss: call)
            reviewQuickly()
        } else {
            _ = ask(about: fields["nodes"]?.allStrings ?? [])
        }
    }

    // MARK: Lost sessions

    /// Cuts the retired sessions and the data connections whose address the machine has lost, or whose uplink has failed.
    private func cutStranded() {
        let earlier = exchange(&suspects, with: [:])
        for session in listener.retired {
            if session.hasLostAddress || hasLostUplink(session, session.way, session.activity, earlier) {
                session.close(for: .tunnelLost)
            }
        }
        for connection in listener.pool?.allConnections ?? [] {
            connection.endProbing()
            if connection.session == listener.current?.name?.session { continue }
            let isDead = hasLostUplink(connection, connection.way, connection.activity, earlier)
            guard let index = ended.firstIndex(where: { $0.name.session == connection.session }) else { continue }
            guard connection.checkStranded() || isDead else { continue }
            ended[index].isBroken = true
            ended[index].hasMoved = true
            connection.abort(for: .tunnelLost)
        }
        if !suspects.isEmpty { listener.current?.ask() }
    }

    /// Keeps the connection among the suspects while it gets no answer and the current session does.
    private func hasLostUplink(
        _ connection: AnyObject, _ way: NetworkWay?, _ activity: TCPActivity?, _ earlier: [ObjectIdentifier: FailoverWatch]
    ) -> Bool {
        guard listener.current?.isSilent == false else { return false }
        guard let activity, activity.unansweredTime > .zero else { return false }
        guard let way, way.isOutdated(SocketAddress.source(towards:)) else { return false }
        let key = ObjectIdentifier(connection)
        var watch = earlier[key] ?? FailoverWatch(now: loop.now, timeouts: activity.timeouts)
        let fate = watch.check(now: loop.now, unanswered: activity.unansweredTime, timeouts: activity.timeouts)
        suspects[key] = watch
        return fate == .cut
    }

    /// Turns the broken sessions of which nothing is left into calls.
    private func collectLosses() {
        let inUse = Set(connections.compactMap(\.session))
        for lost in ended where lost.isBroken && !inUse.contains(lost.name.session) {
            let nodes = [lost.name.node] + (listener.pool?.recentNodes ?? [])
            let call = JSONValue(fields: [
                "call": .string("lost"),
                "session": .string(String(lost.name.session)),
                "moved": .bool(lost.hasMoved),
                "nodes": JSONValue(strings: nodes.map { String($0) }),
            ])
            add(loss: call.documentBytes)
        }
        ended.removeAll { !inUse.contains($0.name.session) }
    }

    private func add(loss: [UInt8]) {
        if losses.count == Self.endedMax { losses.remove(at: 0) }
        losses.append(loss)
    }

    /// Reports one session, so that the calls stay within the server's limit.
    private func reportLoss(on line: SessionLine) {
        collectLosses()
        guard let call = losses.first else { return }
        line.call(call) { [weak self] answer in
            if answer != nil, self?.losses.first == call { self?.losses.remove(at: 0) }
        }
    }

    /// Leaves the reports to the listener's successor.
    func passLosses() {
        collectLosses()
        for call in exchange(&losses, with: []) { listener.handover?.pass(call: call, to: listener.id) }
    }

    // MARK: Lost nodes

    /// The nodes that carry streams, unless a session there answers. A node that is only cut off from the cluster keeps its visitors.
    private var suspectNodes: Set<UInt64> {
        let answering = listener.retired.filter { !$0.isSilent }.compactMap(\.name?.node)
        let used = listener.retired.compactMap(\.name?.node) + connections.compactMap(\.node)
        return Set(used).subtracting(answering)
    }

    /// Returns whether any of the nodes is suspect.
    private func ask(about nodes: [String]) -> Bool {
        let home = listener.current?.name.map { String($0.node) }
        let others = nodes.filter { $0 != home }
        if others.isEmpty { return false }
        let call = JSONValue(fields: ["call": .string("nodes"), "nodes": JSONValue(strings: others)]).documentBytes
        if listener.isStopping { listener.handover?.pass(call: call, to: listener.id) }
        listener.current?.calls?.call(call) { [weak self] bytes in
            guard let self, let answer = bytes.flatMap({ JSONValue(document: $0) }) else { return }
            let listener = listener
            for name in answer["gone"]?.allStrings ?? [] {
                guard let node = UInt64(name) else { continue }
                cutStreams(at: node)
                listener.handover?.announce(goneNode: node)
            }
        }
        return true
    }

    /// The cluster has given up that node.
    func cutStreams(at node: UInt64) {
        guard suspectNodes.contains(node), StreamFate(.nodeGivenUp) == .cut else { return }
        let listener = listener
        listener.logger.warn(.client, "the cluster has given up a node; its streams are cut") { $0.field("endpoint-id", listener.endpoint) }
        for connection in listener.pool?.busyConnections ?? [] where connection.node == node { connection.abort(for: .tunnelLost) }
        for session in listener.retired where session.name?.node == node { session.close(for: .tunnelLost) }
    }
}
