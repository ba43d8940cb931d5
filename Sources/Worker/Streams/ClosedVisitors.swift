// Frees the quota of visitors who have closed while their endpoint has no agent that answers. Their streams stay: a visitor may have
// closed only its own half, and its last bytes must arrive if the agent returns.

import PikoBase
import PikoControl
import PikoMemory

/// The half-closed streams for which this worker has drawn quota.
final class ClosedVisitors {
    private unowned let port: ProxyPort
    /// They wait for their endpoint's route.
    private var closed: [ExactName: [any EndpointClient]] = [:]

    private static let lookupsMax = 256

    init(_ port: ProxyPort) { self.port = port }

    func review(_ clients: [any EndpointClient]) {
        closed = [:]
        for client in clients where client.hasClosedStream && !client.request.drawn.isEmpty {
            if let endpoint = client.request.target.serving { closed[endpoint.name, default: []].append(client) }
        }
        for name in closed.keys.shuffled().prefix(Self.lookupsMax) { port.streams.findRoute(of: name.text) }
    }

    /// A silent agent's tunnel leaves the routes. If another agent answers, `SilentAgents` cuts the streams instead.
    func routeKnown(_ endpoint: Endpoint) {
        guard let clients = closed.removeValue(forKey: ExactName(endpoint.name)) else { return }
        guard endpoint.remote.isEmpty, endpoint.route?.allSatisfy({ $0.tunnels == 0 }) == true else { return }
        for client in clients { client.releaseQuota() }
    }
}
