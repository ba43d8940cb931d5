// Endpoints that are found by names which are not exactly theirs, here and at other nodes, while they come and go.

import PikoBase
import PikoControl
import Testing

@testable import PikoSupervisor

@Suite struct SimilarNamesTests {
    private func instant(_ seconds: Int64) -> Instant { Instant(nanoseconds: 1_000_000_000) + .seconds(seconds) }

    private func search(_ table: RoutingTable, _ name: String, at seconds: Int64 = 0) -> [String] {
        table.search(name, lostWithin: .seconds(2), now: instant(seconds)).map { "\($0.node) \($0.listeners)" }
    }

    @Test func findsWhateverTheCase() {
        var table = RoutingTable()
        _ = table.register(worker: 1, tunnel: 1, endpoint: "My-App", kind: .session)
        _ = table.register(worker: 1, tunnel: 2, endpoint: "my-app", kind: .session)
        _ = table.register(worker: 2, tunnel: 1, endpoint: "My-App", kind: .directSession)
        _ = table.remote.set("MY-APP", node: "b", count: 3)
        _ = table.remote.set("My-App", node: "c", count: 4)
        _ = table.register(worker: 1, tunnel: 3, endpoint: "acme/My-App", kind: .session)
        #expect(search(table, "my-app") == ["my-app 1", "My-App 6", "MY-APP 3"])
        #expect(search(table, "acme/my-app") == ["acme/My-App 1"])
        #expect(search(table, "other") == [])
    }

    @Test func remembersThoseThatHaveJustLeft() {
        var table = RoutingTable()
        table.limits.lossTime = .seconds(10)
        _ = table.register(worker: 1, tunnel: 1, endpoint: "Shop", kind: .session)
        _ = table.unregister(worker: 1, tunnel: 1, endpoint: "Shop", now: instant(0))
        #expect(search(table, "shop", at: 1) == ["Shop 0"] && search(table, "shop", at: 2) == [])
        _ = table.register(worker: 1, tunnel: 2, endpoint: "Shop", kind: .session)
        #expect(search(table, "shop", at: 2) == ["Shop 1"])
        table.remove(worker: 1, now: instant(3))
        // What is forgotten leaves nothing behind.
        _ = table.register(worker: 1, tunnel: 1, endpoint: "other", kind: .session)
        _ = table.unregister(worker: 1, tunnel: 1, endpoint: "other", now: instant(20))
        #expect(table.similar.endpoints("shop") == [])
        _ = table.remote.set("Shop", node: "b", count: 1)
        #expect(search(table, "shop", at: 20) == ["Shop 1"])
        _ = table.remote.set("Shop", node: "b", count: 0)
        #expect(table.remote.similar.endpoints("shop") == [])
        _ = table.remote.set("Shop", node: "b", count: 1)
        _ = table.remote.removeNode("b")
        #expect(table.remote.similar.endpoints("shop") == [])
    }

    @Test func findsTenantsWhenThatIsWanted() {
        var table = RoutingTable()
        _ = table.register(worker: 1, tunnel: 1, endpoint: "acme/shop", kind: .session)
        _ = table.remote.set("beta/Shop", node: "b", count: 1)
        #expect(search(table, "shop") == [])
        table.findsTenants = true
        #expect(search(table, "shop") == ["beta/Shop 1", "acme/shop 1"])
        _ = table.register(worker: 1, tunnel: 2, endpoint: "gamma/shop", kind: .session)
        #expect(search(table, "shop").count == 3)
        table.findsTenants = false
        #expect(search(table, "shop") == [] && search(table, "beta/shop") == ["beta/Shop 1"])
    }
}
