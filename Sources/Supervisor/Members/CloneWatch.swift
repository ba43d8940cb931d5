// Separates two machines with one ID that `CloneCheck` has missed, because they started together or could not reach each other.

import PikoBase
import PikoFeatureSeam
import PikoJSON
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// The machines exchange their start times, and the younger one takes another ID.
final class CloneWatch: NodeFeature {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let started: UInt64
    private let reloader: () -> Reloader
    private let cluster: () -> Cluster?
    /// The addresses with an open call.
    private var asked: Set<String> = []
    private lazy var renewal = CallbackTimer(parts.loop) { [unowned self] in renewWorkers() }

    private static let service = "member-clone"
    private static let askedMax = 16

    init(_ parts: NodeParts, lifecycle: Lifecycle, started: UInt64, reloader: @escaping () -> Reloader, cluster: @escaping () -> Cluster?) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.started = started
        self.reloader = reloader
        self.cluster = cluster
    }

    func start() {
        cluster()?.namesakeFound = { [unowned self] in ask($0) }
        parts.calls.serve(Self.service) { [unowned self] request, _, reply in
            reply(introduction ?? [])
            meet(request)
        }
    }

    func stop() { renewal.cancel() }

    /// Nil if this node has no lasting ID to defend, or is being upgraded.
    private var introduction: [UInt8]? {
        guard let cluster = cluster(), cluster.id == lifecycle.setup.config.cluster.nodeID, !lifecycle.isFrozen else { return nil }
        guard parts.records.whyWritesWouldNotLast == nil else { return nil }
        return JSONValue(fields: ["started": .string(String(started)), "gossip_addr": .string(cluster.advertised.gossip)]).documentBytes
    }

    private func ask(_ text: String) {
        guard let introduction, let address = SocketAddress(text: text), asked.count < Self.askedMax else { return }
        guard case .success = parts.calls.secrets(), asked.insert(text).inserted else { return }
        parts.calls.call(parts.records.nodeID, at: address, Self.service, introduction) { [unowned self] result in
            asked.remove(text)
            if case .success(let answer) = result { meet(answer) }
        }
    }

    private func meet(_ bytes: [UInt8]) {
        guard introduction != nil, let cluster = cluster(), let other = JSONValue(document: bytes) else { return }
        // An earlier address of this machine may still lead to it.
        guard let otherStart = UInt64(other.text("started")), otherStart != started else { return }
        guard otherStart < started else { return cluster.reclaimID() }
        let id = CloneCheck.id(ofCopy: cluster.id, at: cluster.advertised.gossip)
        parts.log.warn(.cluster, "another machine has this node's ID; continuing under a new one") {
            $0.field("node-id", id)
            $0.field("other_addr", other.text("gossip_addr"))
        }
        cluster.rename(id, beside: other.text("gossip_addr"))
        renewal.schedule(after: .zero)
    }

    /// A worker learns the node's ID when it starts.
    private func renewWorkers() {
        guard lifecycle.change.isNone, lifecycle.machine.mayReload else { return renewal.schedule(after: .milliseconds(100)) }
        reloader().begin(lifecycle.setup.config, .wanted, ReloadOutcome()) { _ in }
    }
}
