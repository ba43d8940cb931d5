// What all connections of the upstream port share.

import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoTransport

/// The port that agents talk to.
final class UpstreamPort: Port {
    let context: HTTPContext
    let telemetry: WorkerTelemetry
    let admission: Admission
    let authentications: Authentications
    var credentials: DataCredentials
    let routes: RouteTable
    let tunnels: TunnelTable
    let data: DataTable
    let connections: ConnectionTable
    var fleet: WorkerFleet!

    init(
        _ context: HTTPContext, telemetry: WorkerTelemetry, admission: Admission,
        authentications: Authentications, credentials: DataCredentials, routes: RouteTable, tunnels: TunnelTable, data: DataTable,
        connections: ConnectionTable
    ) {
        self.context = context
        self.telemetry = telemetry
        self.admission = admission
        self.authentications = authentications
        self.credentials = credentials
        self.routes = routes
        self.tunnels = tunnels
        self.data = data
        self.connections = connections
    }

    func connection(_ arrival: Arrival, over channel: Channel, input: consuming ByteBuffer) -> any TrackedConnection {
        UpstreamConnection(self, arrival, channel: channel, input: input)
    }
}
