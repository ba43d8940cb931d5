// What a feature in a module of its own may use of its node. The supervisor implements these protocols in `NodeFeatureParts.swift`.

package import PikoBase
package import PikoOwners
package import PikoReactor
package import PikoRecords
package import PikoServerSettings
package import PikoTelemetry

/// The node, as a feature sees it. The other direction is `NodeFeature`.
package protocol FeatureParts: AnyObject {
    var loop: Loop { get }
    var log: Logger { get }
    var state: StateFolder { get }
    var records: any FeatureRecords { get }
    var calls: any FeatureCalls { get }
    var routes: any FeatureRoutes { get }

    var nodeID: String { get }
    /// The configuration that new connections are served with.
    var config: ServerConfig { get }
    /// Nil if no port speaks TLS.
    var credentials: NodeCredentials? { get }
    /// False while the node starts or drains.
    var isServing: Bool { get }
    var workers: [WorkerProcess] { get }
    var helperProgram: HelperProcess.Program { get }
    var aliases: AliasIndex { get }

    /// Gets each line of the audit log.
    var audited: (AuditEntry, Caller) -> Void { get set }
    /// Gets each endpoint of an offline device that was forgotten or revoked. `lastServed` is in seconds since 1970.
    var deviceRemoved: (_ endpoint: String, _ lastServed: UInt64) -> Void { get set }
    /// Runs `work` before the node leaves its cluster. The node waits a moment for `done`.
    func beforeLeaving(_ work: @escaping (_ done: @escaping () -> Void) -> Void)
}

/// The cluster's records. `RecordStore` describes each member.
package protocol FeatureRecords: AnyObject {
    var nodeID: String { get }
    var peers: [String] { get }
    var roster: Roster { get }
    var isCatchingUp: Bool { get }
    var map: RecordMap { get }
    func isRemoved(_ node: String) -> Bool
    func write(_ changes: [RecordChange], isBestEffort: Bool, done: @escaping (WriteOutcome) -> Void)
}

/// Requests between supervisors. `NodeCalls` describes each member.
package protocol FeatureCalls: AnyObject {
    typealias Service = (_ request: [UInt8], _ from: String, _ reply: @escaping ([UInt8]) -> Void) -> Void
    typealias Completion = (Result<[UInt8], CallFailure>) -> Void

    func serve(_ name: String, _ service: @escaping Service)
    func call(_ node: String, _ service: String, _ body: [UInt8], timeout: Duration, done: @escaping Completion)
    func callWithRetries(_ node: String, _ service: String, _ body: [UInt8], done: @escaping Completion)
}

/// The routing table, for reading. Local means at this node, and remote at the others.
package protocol FeatureRoutes: AnyObject {
    /// Told when an endpoint's agents may have changed, at any node.
    var agentsChanged: (_ endpoint: String) -> Void { get set }
    /// Whether no node has an endpoint.
    var isEmpty: Bool { get }

    var localEndpoints: [String] { get }
    var localTunnelCount: Int { get }
    /// The endpoint's sessions at this node.
    func localCount(_ endpoint: String) -> UInt32
    func hasLocalSession(_ endpoint: String) -> Bool
    func contains(worker: UInt32, tunnel: UInt64) -> Bool

    var remoteEndpoints: [String] { get }
    /// The nodes that have the endpoint's agents, even if they are unreachable.
    func remoteNodes(of endpoint: String) -> [String]
    /// The other nodes that are reachable and not draining.
    var activeNodes: [String] { get }
    func isUnreachable(_ node: String) -> Bool
    /// Forgotten nodes stay here for a while.
    var unreachableSince: [String: Instant] { get }
}

/// What the agents have announced and claimed.
package protocol FeatureClaims: AnyObject {
    /// The hosts that the agents of this node have claimed, each with the token that holds it.
    var localHosts: [(host: String, endpoint: String, token: UInt64)] { get }
    /// The endpoints that hold a host, at any node and even while they are offline. It looks at every claim.
    var endpointsWithHosts: Set<String> { get }
    func isClaimedLocally(host: String) -> Bool
    func isHTTP(endpoint: String) -> Bool
}

/// The users and other owners in effect. `OwnerTable` describes each member.
package protocol FeatureOwners: AnyObject {
    var index: UserIndex { get }
    var names: OwnerMap { get }
}
