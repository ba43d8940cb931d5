// Which address of a backend gets a request.

import PikoConfig
import PikoWire
import Testing

@testable import PikoAgent
@testable import PikoTunnels

private struct TwoPods: RequestRouter {
    let backends = [[ServiceAddress(host: "127.0.0.1", port: 1), ServiceAddress(host: "127.0.0.1", port: 2)]]

    func isSticky(backend: Int) -> Bool { false }

    func route(host: Span<UInt8>, target: Span<UInt8>) -> Result<Int, HTTPError> { .success(0) }
}

@Suite struct RoutedServicesTests {
    /// After a connect timeout, it is too late for the request to try another address.
    @Test func anUnreachableAddressIsSkippedThoughNoRequestHasMovedOn() throws {
        let harness = try Harness()
        let routes = RoutedServices(harness.loop, TwoPods(), replacing: nil) { harness.httpService($0.port) }
        defer { routes.close() }
        func choose() throws -> HTTPService {
            let bytes: [UInt8] = []
            return try routes.choose(Head(), bytes.span, preferring: nil).get()
        }
        let (dead, alive) = (try choose(), try choose())
        #expect(dead.target != alive.target)
        dead.note(isUnreachable: true, reason: "timeout")
        let targets = try (0..<4).map { _ in try choose().target }
        #expect(Set(targets) == [alive.target])
    }
}
