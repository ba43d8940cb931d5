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
    private var quickReviews = 0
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

    /// A data connection at another node has got a stream.
    func wake() { if !timer.isScheduled { timer.schedule(after: interval) } }

    /// Finds out soon which connections have survived a reconnect or a change of the network.
    func probe() {
        for connection in connections { connection.isProbed = true }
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
        guard let current = listener.current, let line = current.calls, let home = current.name?.node else { return }
        reportLoss(on: line)
        let doubted = doubtedNodes.subtracting([home])
        if !doubted.isEmpty { ask(about: doubted, on: line) }
        if ended.isEmpty, doubted.isEmpty, listener.retired.isEmpty { return }
        quickReviews = max(0, quickReviews - 1)
        timer.schedule(after: quickReviews > 0 ? Self.quickInterval : interval)
    }

    // MARK: Lost sessions

    /// Cuts the retired sessions and the data connections whose address the machine has lost.
    private func cutStranded() {
        for session in listener.retired where session.hasLostAddress { session.close() }
        for connection in listener.pool?.allConnections ?? [] {
            connection.isProbed = false
            guard let index = ended.firstIndex(where: { $0.name.session == connection.session }) else { continue }
            guard connection.checkStranded() else { continue }
            ended[index].isBroken = true
            ended[index].hasMoved = true
            connection.abort()
        }
    }

    /// Reports one session, so that the calls stay within the server's limit.
    private func reportLoss(on line: SessionLine) {
        let inUse = Set(connections.compactMap(\.session))
        ended.removeAll { !$0.isBroken && !inUse.contains($0.name.session) }
        guard let lost = ended.first(where: { !inUse.contains($0.name.session) }) else { return }
        let nodes = [lost.name.node] + (listener.pool?.recentNodes ?? [])
        let call = JSONValue(fields: [
            "call": .string("lost"),
            "session": .string(String(lost.name.session)),
            "moved": .bool(lost.hasMoved),
            "nodes": JSONValue(strings: nodes.map { String($0) }),
        ])
        line.call(call.documentBytes) { [weak self] answer in
            if answer != nil { self?.ended.removeAll { $0.name.session == lost.name.session } }
        }
    }

    // MARK: Lost nodes

    /// The nodes that carry streams, unless a session there answers. A node that is only cut off from the cluster keeps its visitors.
    private var doubtedNodes: Set<UInt64> {
        let answering = listener.retired.filter { !$0.isSilent }.compactMap(\.name?.node)
        let used = listener.retired.compactMap(\.name?.node) + connections.compactMap(\.node)
        return Set(used).subtracting(answering)
    }

    private func ask(about nodes: Set<UInt64>, on line: SessionLine) {
        let call = JSONValue(fields: ["call": .string("nodes"), "nodes": JSONValue(strings: nodes.map { String($0) })])
        line.call(call.documentBytes) { [weak self] bytes in
            guard let self, let answer = bytes.flatMap({ JSONValue(document: $0) }) else { return }
            let listener = listener
            let gone = answer["gone"]?.allStrings ?? []
            for node in nodes.intersection(doubtedNodes) {
                let fate = StreamFate(gone.contains(String(node)) ? .nodeGivenUp : .nodeUnreachable(hasBegun: true))
                if fate == .cut { cutStreams(at: node, of: listener) }
            }
        }
    }

    private func cutStreams(at node: UInt64, of listener: TunnelListener) {
        listener.logger.warn(.client, "the cluster has given up a node; its streams are cut") { $0.field("endpoint-id", listener.endpoint) }
        for connection in listener.pool?.busyConnections ?? [] where connection.node == node { connection.abort() }
        for session in listener.retired where session.name?.node == node { session.close() }
    }
}
