// The counters of all endpoints of the process. They outlive the listeners that count: an endpoint's go on over a reload.
//
// Invariant: an endpoint is known exactly while it has a listener, which says so by `use` and `forget`.

internal import PikoTelemetry
internal import PikoTunnels

/// Counters by endpoint.
final class MetricsRegistry {
    private struct Place {
        /// Endpoints are numbered in the order in which they came.
        let number: UInt64
        var listeners = 0
        var requests: EndpointMetrics?
        var connections: ConnectionMetrics?
    }

    private var places: [String: Place] = [:]
    private var nextNumber: UInt64 = 0

    /// Writes the metrics of a program that embeds the agent.
    var writeMore: (inout MetricsWriter) -> Void = { _ in }
    /// Whether that program knows its listeners. Nil in the agent, which always does.
    var knowsListeners: Bool?
    private var wasReady = false
    /// Nil until there is a UDP listener.
    var udp: Counters?
    var memory: SessionMemory?

    /// Whether an endpoint has connected. It stays true, because a restart would not bring a server back.
    func checkReady() -> Bool {
        if wasReady || knowsListeners == false { return wasReady }
        let all = connections
        let isReachable = all.isEmpty ? knowsListeners == true : all.contains { $0.connects > 0 }
        // The agent's listeners may wait for a health check before their first attempt, so only one of them has to connect.
        wasReady = isReachable && (knowsListeners == nil || all.allSatisfy { $0.connects + $0.failures > 0 })
        return wasReady
    }

    private var inOrder: [Place] { places.values.sorted { $0.number < $1.number } }
    /// The counters of requests, in the order in which the endpoints came.
    var endpoints: [EndpointMetrics] { inOrder.compactMap(\.requests) }
    /// The counters of connections to the server, in the same order.
    var connections: [ConnectionMetrics] { inOrder.compactMap(\.connections) }

    /// Another listener of the endpoint counts from now on.
    func use(_ endpoint: String) {
        if places[endpoint] == nil {
            places[endpoint] = Place(number: nextNumber)
            nextNumber += 1
        }
        places[endpoint]?.listeners += 1
    }

    /// A listener of the endpoint has ended. With the last one its counters are forgotten.
    func forget(_ endpoint: String) {
        guard let place = places[endpoint] else { return }
        if place.listeners > 1 { places[endpoint]?.listeners -= 1 } else { places[endpoint] = nil }
    }

    /// The counters of an endpoint, which all its listeners share.
    func metrics(of endpoint: String) -> EndpointMetrics {
        if let known = places[endpoint]?.requests { return known }
        let made = EndpointMetrics(endpoint: endpoint)
        places[endpoint]?.requests = made
        return made
    }

    /// The counters of an endpoint's connections to the server, which all its listeners share.
    func connections(of endpoint: String) -> ConnectionMetrics {
        if let known = places[endpoint]?.connections { return known }
        let made = ConnectionMetrics(endpoint: endpoint)
        places[endpoint]?.connections = made
        return made
    }
}
