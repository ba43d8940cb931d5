// What all connections of the admin port share.

import PikoBase
import PikoControl
import PikoHelperJobs
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// The port for people and for what watches the node.
final class AdminPort: Port {
    let context: HTTPContext
    let nodeID: String
    let telemetry: WorkerTelemetry
    let admission: Admission
    let authentications: Authentications
    var hopProof: HopProof
    let nodes: NodeTable
    let tls: WorkerTLS
    let questions: AdminQuestions
    let connections: ConnectionTable
    /// Anyone may read it, so a worker asks the supervisor only until it has a copy.
    var openAPI: [UInt8]?
    var gate = AdminHostGate()
    var hidesStatusFromPublic = true
    private var refusalWarning = WarningLimit()

    init(
        _ context: HTTPContext, nodeID: String, telemetry: WorkerTelemetry, admission: Admission, authentications: Authentications,
        hopProof: HopProof, nodes: NodeTable, tls: WorkerTLS, questions: AdminQuestions, connections: ConnectionTable
    ) {
        self.context = context
        self.nodeID = nodeID
        self.telemetry = telemetry
        self.admission = admission
        self.authentications = authentications
        self.hopProof = hopProof
        self.nodes = nodes
        self.tls = tls
        self.questions = questions
        self.connections = connections
    }

    /// Whether the client needs an admin key for the route, although the port has no guard.
    func hides(_ route: AdminRoute?, from peer: PeerAddress) -> Bool {
        guard hidesStatusFromPublic, let route, !route.isOpen else { return false }
        return peer.ip?.isPublic == true && !nodes.isMember(peer)
    }

    /// Scanners come all day, so only a request with something like a key is logged.
    func refusedAtHost(_ error: HTTPError, hadKey: Bool, from peer: PeerAddress) {
        telemetry.count(PortCounter.refusedAtAdminHost)
        guard hadKey, refusalWarning.isDue(context.loop.now) else { return }
        telemetry.log.warn(.server, "request refused at admin.host") {
            $0.field("reason", error.reason)
            if let address = peer.ip { $0.field("client_addr", address.description) }
        }
    }

    func connection(_ arrival: Arrival, over channel: Channel, input: consuming ByteBuffer) -> any TrackedConnection {
        AdminConnection(self, arrival, channel: channel, input: input)
    }
}
