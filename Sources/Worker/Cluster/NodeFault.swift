// Why this worker can't connect to nodes that gossip calls active. It goes to the log and to `/status/problems`.

import PikoBase
import PikoDocuments
import PikoReactor
import PikoTelemetry

/// The last failure to connect to one port of one node.
struct NodeFault {
    private var text = ""
    private var since: UInt64 = 0
    private var last: Instant?
    private var loggedAt: Instant?

    private static let logEvery = Duration.seconds(10)
    private static let memory = Duration.seconds(60)

    mutating func failed(_ node: String, _ port: ListenerKind, _ reason: String, isTLS: Bool, at now: Instant, log: Logger) {
        if !isCurrent(now) { since = SystemClock.unixSeconds }
        last = now
        let failure = isTLS ? "TLS failed: \(reason)" : reason
        let hint = isTLS ? "check both nodes' certificates and proxy.tls.client" : "check the network and \(port.name).advertise_addr"
        text = "can't connect to its \(port.name) port (\(failure)); \(hint)"
        if !isTLS { text += "; \(PathAdvice.redundancy)" }
        guard loggedAt.map({ now - $0 >= Self.logEvery }) ?? true else { return }
        loggedAt = now
        log.warn(.cluster, "cannot connect to another node") {
            $0.field("other_node", node)
            $0.field("port", port.name)
            $0.field("err", failure)
            $0.field("hint", hint)
        }
    }

    /// The node has answered a request.
    mutating func clear() { last = nil }

    func isCurrent(_ now: Instant) -> Bool { last.map { now - $0 < Self.memory } ?? false }

    /// `reporter`: this node's name.
    func problem(_ node: String, reporter: String, at now: Instant) -> Problem? {
        isCurrent(now) ? Problem(.nodeUnreachable, .critical, of: .node(node), since: since, "node \(reporter) \(text)") : nil
    }
}
