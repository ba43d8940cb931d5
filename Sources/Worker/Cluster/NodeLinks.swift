// All links between this worker and other nodes, in both directions. See docs/dev/protocol-link.md.

import PikoBase
import PikoReactor
import PikoTelemetry
import PikoTransport

/// Keeps the links until they end, and tells them of new keys and of the worker's end.
final class NodeLinks {
    let loop: Loop
    let tls: WorkerTLS
    let telemetry: WorkerTelemetry
    /// Called after a link to the node was given up, because nothing was acknowledged.
    var fellSilent: (PeerNode) -> Void = { _ in }
    private var all: [ObjectIdentifier: NodeLink] = [:]
    private var warning = WarningLimit()

    init(_ loop: Loop, tls: WorkerTLS, telemetry: WorkerTelemetry) {
        self.loop = loop
        self.tls = tls
        self.telemetry = telemetry
    }

    var isEmpty: Bool { all.isEmpty }

    func add(_ link: NodeLink) { all[ObjectIdentifier(link)] = link }

    func remove(_ link: NodeLink) { all[ObjectIdentifier(link)] = nil }

    func use(clusterKeys: [[UInt8]]) {
        tls.linkKeys = LinkKeys(clusterKeys: clusterKeys)
        // A cut request is sent again, and must find no other link with a removed key.
        let outdated = all.values.filter(\.isOutdated)
        for link in outdated { link.leave() }
        for link in outdated { link.relay.abort() }
        for link in all.values { link.prove() }
    }

    /// Asks other nodes to send their next requests to another worker.
    func leaveIncoming() {
        for link in all.values where link is IncomingLink { link.leave() }
    }

    /// The worker has no more clients. Its links close in good order, so that their last frames arrive.
    func leaveAll() {
        for link in all.values { link.leave() }
    }

    /// The node is unreachable.
    func giveUp(to node: PeerNode) {
        for case let link as OutgoingLink in all.values where link.node === node { link.giveUp() }
    }

    /// A link has ended for its peer's fault.
    func refused(_ peer: SocketAddress?, hadProof: Bool) {
        if hadProof { telemetry.count(RelayCounter.malformedLinks) } else { telemetry.nodeProofRefused() }
        guard warning.isDue(loop.now) else { return }
        telemetry.log.warn(.cluster, "closed a link between nodes") {
            if let peer { $0.field("addr", peer.description) }
            $0.field("reason", hadProof ? "the peer sent a malformed frame" as StaticString : "the peer proved no key of the cluster")
            $0.field("hint", "if that address is a node, compare the two nodes' versions and cluster keys" as StaticString)
        }
    }
}
