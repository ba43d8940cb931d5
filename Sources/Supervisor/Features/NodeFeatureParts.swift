// The supervisor's side of `FeatureParts`.

import PikoControl
import PikoFeatureSeam
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Shows a feature only what the seam names.
final class NodeFeatureParts: FeatureParts {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let registry: Registry

    init(_ parts: NodeParts, lifecycle: Lifecycle, registry: Registry) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.registry = registry
    }

    var loop: Loop { parts.loop }
    var log: Logger { parts.log }
    var state: StateFolder { parts.state }
    var records: any FeatureRecords { parts.records }
    var calls: any FeatureCalls { parts.calls }
    var routes: any FeatureRoutes { registry }

    var nodeID: String { registry.nodeID }
    var config: ServerConfig { lifecycle.setup.config }
    var credentials: NodeCredentials? { lifecycle.setup.credentials }
    var isServing: Bool { lifecycle.machine.isServing }
    var workers: [WorkerProcess] { registry.processes.workers }
    var helperProgram: HelperProcess.Program { ("\(parts.folder)/piko", registry.processes.confinement.user) }
    var aliases: AliasIndex { parts.aliases }

    var audited: (AuditEntry, Caller) -> Void {
        get { parts.audited }
        set { parts.audited = newValue }
    }

    var deviceRemoved: (String, UInt64) -> Void {
        get { parts.deviceRemoved }
        set { parts.deviceRemoved = newValue }
    }

    func beforeLeaving(_ work: @escaping (@escaping () -> Void) -> Void) { parts.calls.cluster()?.farewells.append(work) }
}

extension RecordStore: FeatureRecords {
    var isCatchingUp: Bool { progress == .catchingUp }
}

extension NodeCalls: FeatureCalls {
    func call(_ node: String, _ service: String, _ body: [UInt8], timeout: Duration, done: @escaping Completion) {
        call(node, at: nil, service, body, timeout: timeout, done: done)
    }
}

extension Registry: FeatureRoutes {
    var isEmpty: Bool { routes.endpointCount + routes.remote.endpointCount == 0 }

    var localEndpoints: [String] { routes.localCounts.map(\.endpoint) }
    var localTunnelCount: Int { routes.tunnelCount }
    func localCount(_ endpoint: String) -> UInt32 { routes.localCount(endpoint) }
    func hasLocalSession(_ endpoint: String) -> Bool { routes.lookup(endpoint).entries.contains { $0.tunnels > 0 } }
    func contains(worker: UInt32, tunnel: UInt64) -> Bool { routes.contains(worker: worker, tunnel: tunnel) }

    var remoteEndpoints: [String] { routes.remote.endpoints }
    func remoteNodes(of endpoint: String) -> [String] { routes.remote.lookup(endpoint).map(\.node) }
    var activeNodes: [String] { routes.remote.nodes.filter { $0.status == .active }.map(\.id) }
    func isUnreachable(_ node: String) -> Bool { routes.remote.node(node)?.status == .unreachable }
}

extension OwnerTable: FeatureOwners {}
