// Lets one HTTP listener send requests to several services. A `RequestRouter` decides; this file holds the services and their connections.

internal import PikoBase
package import PikoConfig
internal import PikoReactor
internal import PikoText
internal import PikoTransport
internal import PikoTunnels
package import PikoWire

/// Chooses among a fixed list of backends. A request can never name an address of its own.
package protocol RequestRouter {
    /// The addresses of each backend. Requests take turns among them, unless they are sticky.
    var backends: [[ServiceAddress]] { get }

    /// Whether each visitor keeps one address of this backend, even without affinity at the server.
    func isSticky(backend: Int) -> Bool

    /// Returns an index in `backends`. `host` is the Host header, and `target` is the path with its query.
    func route(host: Span<UInt8>, target: Span<UInt8>) -> Result<Int, HTTPError>
}

/// The services behind one listener's router.
final class RoutedServices {
    /// One address. It gets its service with its first request, because many hosts may share many pods.
    private final class Target {
        let address: ServiceAddress
        /// The same in every replica.
        let number: UInt64
        var service: HTTPService?
        var restsUntil: Instant?

        init(_ address: ServiceAddress) {
            self.address = address
            number = FNV.hash64(address.settingText.utf8)
        }
    }

    /// How long an address is skipped after a failed connection. A pod can be gone before Kubernetes says so.
    private static let restTime = Duration.seconds(10)

    private let loop: Loop
    private let router: any RequestRouter
    private let make: (ServiceAddress) -> HTTPService
    private var targets: [ServiceAddress: Target] = [:]
    private var backends: [[Target]] = []
    private var turns: [Int]
    private var isClosed = false

    /// Takes over the services of `previous` that are still needed, with their connections, and closes the others.
    init(_ loop: Loop, _ router: any RequestRouter, replacing previous: RoutedServices?, make: @escaping (ServiceAddress) -> HTTPService) {
        (self.loop, self.router, self.make) = (loop, router, make)
        // Starting at the first address after each change would favour it.
        turns = router.backends.map { _ in Int(Random.number() % 65_536) }
        for addresses in router.backends {
            for address in addresses where targets[address] == nil { targets[address] = previous?.targets[address] ?? Target(address) }
            backends.append(addresses.compactMap { targets[$0] })
        }
        for (address, target) in previous?.targets ?? [:] where targets[address] == nil { target.service?.close() }
    }

    /// Returns the service for a request, or the error to answer with. `preferred` wins if it belongs to the chosen backend.
    func choose(_ head: Head, _ bytes: Span<UInt8>, preferring preferred: HTTPService?) -> Result<HTTPService, HTTPError> {
        backend(head, bytes).flatMap { index in
            if backends[index].isEmpty { return .failure(HTTPError(status: 503, reason: "no service is available for this path")) }
            if let preferred, backends[index].contains(where: { $0.service === preferred }) { return .success(preferred) }
            return .success(service(of: awakeTarget(in: index, head, bytes) ?? next(in: index)))
        }
    }

    /// Another service for a request that could not connect to `failed`. Nil once all addresses of its backend rest.
    func replacement(for failed: HTTPService, _ head: Head, _ bytes: Span<UInt8>, started: Instant) -> HTTPService? {
        // Later, the request could come back to an address that it has tried.
        guard loop.now - started < Self.restTime, case .success(let index) = backend(head, bytes) else { return nil }
        if let target = backends[index].first(where: { $0.service === failed }) { rest(target) }
        return awakeTarget(in: index, head, bytes).map(service)
    }

    func close() {
        isClosed = true
        for target in targets.values { target.service?.close() }
    }

    private func backend(_ head: Head, _ bytes: Span<UInt8>) -> Result<Int, HTTPError> {
        router.route(host: bytes.extracting(head.hostRange ?? 0..<0), target: bytes.extracting(head.originTarget))
    }

    private func awakeTarget(in index: Int, _ head: Head, _ bytes: Span<UInt8>) -> Target? {
        guard backends[index].count > 1, let visitor = stickyVisitor(for: index, head, bytes) else { return nextAwake(in: index) }
        let client = FNV.hash64(visitor.bytes.span)
        var best: (target: Target, weight: UInt64)?
        for target in backends[index] where isAwake(target) {
            let weight = RendezvousHash.weight(client: client, candidate: target.number)
            if weight >= best?.weight ?? 0 { best = (target, weight) }
        }
        return best?.target
    }

    /// The visitor's address, if the request must go to that visitor's own target.
    private func stickyVisitor(for index: Int, _ head: Head, _ bytes: Span<UInt8>) -> IPAddress? {
        let hint = BalancingHint(head, bytes)
        guard hint?.isSticky == true || router.isSticky(backend: index) else { return nil }
        return hint?.visitor ?? VisitorAddress.peerOfServer(head, bytes)
    }

    private func next(in index: Int) -> Target {
        turns[index] = (turns[index] + 1) % backends[index].count
        return backends[index][turns[index]]
    }

    private func nextAwake(in index: Int) -> Target? {
        for _ in backends[index].indices {
            let target = next(in: index)
            if isAwake(target) { return target }
        }
        return nil
    }

    private func isAwake(_ target: Target) -> Bool {
        if target.service?.isUnreachable == true { rest(target) }
        return target.restsUntil ?? loop.now <= loop.now
    }

    private func rest(_ target: Target) {
        target.restsUntil = loop.now + Self.restTime
        target.service?.note(isUnreachable: false)
    }

    private func service(of target: Target) -> HTTPService {
        if let service = target.service { return service }
        let service = make(target.address)
        target.service = service
        if isClosed { service.close() }
        return service
    }
}
