// Spends a device's proof at the node that gave its nonce: at this node's supervisor, or through the other node's proxy port.
// Without an answer the proof counts as spent. The device then tries again with a nonce of this node.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// This worker's open questions about proofs.
final class ProofChecker {
    private struct Question {
        let summary: ProofSummary
        let timer: CallbackTimer
        let done: (Bool) -> Void
        var forward: AdminForward?
    }

    private unowned let port: ProxyPort
    private let supervisor: SupervisorLink
    private var open: [UInt64: Question] = [:]
    private var warning = WarningLimit()

    private static let nodePrefix = "/_piko/v1/proof/"
    private static let openMax = 1_024
    private static let timeout = Duration.seconds(3)

    init(_ port: ProxyPort, supervisor: SupervisorLink) {
        self.port = port
        self.supervisor = supervisor
    }

    /// For a nonce that is made now.
    var origin: NonceOrigin { NonceOrigin(node: port.hopProof.nodeID, time: SystemClock.now) }

    /// Calls `done` once, with true if this is the proof's first use.
    func spend(_ digest: UInt64, from origin: NonceOrigin, done: @escaping (Bool) -> Void) {
        guard open.count < Self.openMax else {
            warn(origin.node, "too many proofs wait for their check")
            return done(false)
        }
        let (request, summary) = (supervisor.newNumber(), ProofSummary(digest: digest, time: origin.time))
        let timer = CallbackTimer(port.context.loop) { [unowned self] in fail(request, origin.node, "no answer in time") }
        timer.schedule(after: Self.timeout)
        open[request] = Question(summary: summary, timer: timer, done: done)
        if origin.node == port.hopProof.nodeID {
            supervisor.send(.spendProof(request: request, digest: digest, time: origin.time))
        } else {
            port.nodes.open(to: origin.node) { [unowned self] in ask(origin.node, over: $0, request) }
        }
    }

    private func ask(_ node: String, over channel: Channel?, _ request: UInt64) {
        guard let channel else { return fail(request, node, "the node is unknown or its proxy port is unreachable") }
        guard let path = open[request]?.summary.path(after: Self.nodePrefix) else { return channel.abort() }
        let fields = port.hopProof.adminFields(path: path, now: SystemClock.unixSeconds)
        let forward = AdminForward(port.context.loop, channel, path: path, fields: fields) { [unowned self] answer in
            guard let status = answer?.status else { return fail(request, node, "the connection ended without an answer") }
            if status == 200 || status == 409 { finish(request, status == 200) } else { fail(request, node, "status \(status)") }
        }
        open[request]?.forward = forward
    }

    /// The supervisor has answered.
    func answered(_ request: UInt64, _ verdict: ProofVerdict) { finish(request, verdict == .firstUse) }

    private func finish(_ request: UInt64, _ isFirstUse: Bool) {
        guard let question = open.removeValue(forKey: request) else { return }
        question.timer.cancel()
        question.forward?.close()
        question.done(isFirstUse)
    }

    private func fail(_ request: UInt64, _ node: String, _ reason: String) {
        warn(node, reason)
        finish(request, false)
    }

    private func warn(_ node: String, _ reason: String) {
        guard warning.isDue(port.context.loop.now) else { return }
        port.telemetry.log.warn(.upstream, "cannot check that a device's proof is unused; the device must try again") {
            $0.field("other_node", node)
            $0.field("err", reason)
        }
    }

    /// The proof that another node asks about. For anyone else the path does not exist.
    static func question(of client: ProxyConnection) -> ProofSummary? {
        guard client.claimsNode, let path = client.nodePath(below: nodePrefix) else { return nil }
        return ProofSummary(path: path, after: nodePrefix)
    }

    func answer(_ summary: ProofSummary, to client: ProxyConnection) {
        spend(summary.digest, from: NonceOrigin(node: port.hopProof.nodeID, time: summary.time)) { [weak client] isFirstUse in
            client?.respond(status: isFirstUse ? 200 : 409, contentType: "text/plain", body: Span())
        }
    }
}
