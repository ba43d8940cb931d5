// Which endpoint a request means that does not say its exact name.

import PikoControl
import Testing

@testable import PikoWorker

@Suite struct AskedNameTests {
    typealias Row = (name: String, isHost: Bool, findsTenant: Bool, found: [(String, UInt32)], choice: AskedName.Choice)

    static let rows: [Row] = [
        // Exactly the name comes first, also when its agent has just left.
        ("shop", true, false, [("shop", 1), ("Shop", 9)], .endpoint("shop")),
        ("Shop", true, false, [("shop", 1), ("Shop", 0)], .endpoint("Shop")),
        // Then the case of letters does not count, of a host.
        ("shop", true, false, [("Shop", 1)], .endpoint("Shop")),
        ("SHOP", true, false, [("Shop", 5), ("shop", 1), ("sHOP", 0)], .endpoint("shop")),
        ("SHOP", true, false, [("Shop", 5), ("shop", 0)], .endpoint("Shop")),
        ("SHOP", true, false, [("Shop", 0), ("shop", 0)], .endpoint("shop")),
        ("shop", false, false, [("Shop", 1)], .none),
        ("shop", true, false, [], .none),
        // A tenant's endpoints are its own.
        ("acme/shop", true, false, [("acme/Shop", 1)], .endpoint("acme/Shop")),
        ("acme/shop", true, false, [("beta/shop", 1), ("shop", 1)], .none),
        ("shop", true, false, [("acme/shop", 1)], .none),
        // The only tenant that has the endpoint.
        ("shop", true, true, [("acme/shop", 2)], .endpoint("acme/shop")),
        ("shop", true, true, [("acme/Shop", 1), ("acme/SHOP", 1)], .endpoint("acme/Shop")),
        ("shop", false, true, [("acme/shop", 1)], .endpoint("acme/shop")),
        ("shop", false, true, [("acme/Shop", 1)], .none),
        ("shop", true, true, [("acme/shop", 1), ("beta/shop", 1)], .severalTenants),
        ("shop", true, true, [("acme/shop", 1), ("beta/Shop", 1)], .endpoint("acme/shop")),
        ("shop", true, true, [("acme/Shop", 1), ("beta/SHOP", 1)], .severalTenants),
        // One whose agent is about to come back counts; one that this node has no keys of does not.
        ("shop", true, true, [("acme/shop", 0), ("beta/shop", 1)], .severalTenants),
        ("shop", true, true, [("acme/shop", 1), ("gone/shop", 1)], .endpoint("acme/shop")),
        ("shop", true, true, [("shop", 1), ("acme/shop", 1)], .endpoint("shop")),
    ]

    @Test(arguments: rows.indices) func chooses(_ row: Int) {
        let (name, isHost, findsTenant, found, choice) = Self.rows[row]
        let asked = AskedName(name: name, isHost: isHost, findsTenant: findsTenant)
        let entries = found.map { RemoteEntry(node: $0.0, listeners: $0.1) }
        for list in [entries, entries.reversed()] {
            #expect(asked.choose(list) { ["acme", "beta"].contains($0) } == choice, "\(Self.rows[row])")
        }
    }
}
