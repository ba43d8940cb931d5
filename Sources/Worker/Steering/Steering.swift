// Sends a TLS client, before its handshake, to the worker that has the tunnel of the name in its ClientHello. Otherwise each of its
// requests would be relayed there. The name is only a hint: every request is still routed and checked by its own head.

import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport

/// How far a TLS client has come on its way to a worker. The raw value is the `steered` field of `move`.
enum SteeringStep: UInt64 {
    /// The receiver may send it back.
    case offered = 0
    /// The receiver serves it.
    case returned = 1
}

/// Chooses the worker of new TLS clients.
final class Steering {
    private unowned let port: ProxyPort
    private var budget = SteeringBudget()
    private let clients: SteeredClients

    init(_ port: ProxyPort) {
        self.port = port
        clients = SteeredClients(port.context.loop, port.connections)
    }

    /// The sibling that should get the client. Nil if it stays here.
    func destination(of arrival: Arrival, name: String?, socket: Int32) -> (sibling: UInt32, step: SteeringStep)? {
        guard port.routes.workerCount > 1, let name, !arrival.isVouchedFor, !port.admission.isDraining else { return nil }
        if let (step, sender) = arrival.steered {
            guard step == .offered, !hasRoom(for: name, socket: socket), port.siblings.isLinked(sender) else { return nil }
            port.telemetry.count(RelayCounter.notSteered)
            return (sender, .returned)
        }
        guard let endpoint = ServerNames(port).likelyEndpoint(of: name), let sibling = port.agents.onlyWorker(of: endpoint),
            port.siblings.isLinked(sibling), port.routes.known(endpoint).map({ mayLeave($0, for: sibling) }) != false
        else { return nil }
        let now = port.context.loop.now
        // A client that goes to a frozen worker is lost with it.
        if port.telemetry.heartbeats.isRunning(sibling, now: now), budget.take(for: sibling, workers: port.routes.workerCount, now: now) {
            return (sibling, .offered)
        }
        port.telemetry.count(RelayCounter.notSteered)
        return nil
    }

    /// A client that a sibling offered begins its handshake here.
    func keep(_ channel: Channel, name: String?) {
        guard let secure = channel as? TLSChannel, let endpoint = name.flatMap(endpoint) else { return }
        clients.add(secure, of: endpoint)
        port.telemetry.count(RelayCounter.steered)
    }

    /// Small requests can share packets only at the session's worker, so some clients go there although this worker has shortcuts.
    private func mayLeave(_ endpoint: Endpoint, for sibling: UInt32) -> Bool {
        guard endpoint.isServedHere else { return true }
        guard endpoint.tunnels.isEmpty, let pool = endpoint.data, pool.hasOnlyShortcuts else { return false }
        return pool.steering.take(for: sibling, workers: port.routes.workerCount, now: port.context.loop.now)
    }

    /// Steered clients never use the second half of the descriptors.
    private func hasRoom(for name: String, socket: Int32) -> Bool {
        guard socket < DescriptorGuard.budget.connectionsMax / 2, !port.connections.isRetiring, let endpoint = endpoint(name) else {
            return false
        }
        return clients.hasRoom(for: endpoint)
    }

    private func endpoint(_ name: String) -> Endpoint? { ServerNames(port).likelyEndpoint(of: name).flatMap(port.routes.known) }
}
