// Lets one HTTP listener send requests to several services. A `RequestRouter` decides; this file holds the services and their connections.

package import PikoConfig
package import PikoWire

/// Chooses among a fixed list of backends. A request can never name an address of its own.
package protocol RequestRouter {
    /// The addresses of each backend. Requests take turns among them.
    var backends: [[ServiceAddress]] { get }

    /// Returns an index in `backends`. `host` is the Host header, and `target` is the path with its query.
    func route(host: Span<UInt8>, target: Span<UInt8>) -> Result<Int, HTTPError>
}

/// The services behind one listener's router.
final class RoutedServices {
    private let router: any RequestRouter
    private var services: [ServiceAddress: HTTPService] = [:]
    private var backends: [[HTTPService]] = []
    private var turns: [Int]

    /// Takes over the services of `previous` that are still needed, with their connections, and closes the others.
    init(_ router: any RequestRouter, replacing previous: RoutedServices?, make: (ServiceAddress) -> HTTPService) {
        self.router = router
        turns = Array(repeating: 0, count: router.backends.count)
        for addresses in router.backends {
            for address in addresses where services[address] == nil { services[address] = previous?.services[address] ?? make(address) }
            backends.append(addresses.compactMap { services[$0] })
        }
        for (address, service) in previous?.services ?? [:] where services[address] == nil { service.close() }
    }

    /// Returns the service for a request, or the error to answer with. `preferred` wins if it belongs to the chosen backend.
    func choose(_ head: Head, _ bytes: Span<UInt8>, preferring preferred: HTTPService?) -> Result<HTTPService, HTTPError> {
        router.route(host: bytes.extracting(head.hostRange ?? 0..<0), target: bytes.extracting(head.originTarget)).flatMap { index in
            let candidates = backends[index]
            if candidates.isEmpty { return .failure(HTTPError(status: 503, reason: "no service is available for this path")) }
            if let preferred, candidates.contains(where: { $0 === preferred }) { return .success(preferred) }
            turns[index] = (turns[index] + 1) % candidates.count
            return .success(candidates[turns[index]])
        }
    }

    func close() { for service in services.values { service.close() } }
}
