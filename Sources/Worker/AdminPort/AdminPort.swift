// What all connections of the admin port share.

import PikoControl
import PikoMemory
import PikoReactor
import PikoTransport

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

    func connection(_ arrival: Arrival, over channel: Channel, input: consuming ByteBuffer) -> any TrackedConnection {
        AdminConnection(self, arrival, channel: channel, input: input)
    }
}
