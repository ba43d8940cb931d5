// What the routing table says about endpoints whose agents are leaving a draining node.

import PikoBase
import PikoConfig
import PikoControl
import PikoServerSettings
import Testing

@testable import PikoSupervisor

private func instant(_ seconds: UInt64) -> Instant { Instant(nanoseconds: seconds * 1_000_000_000) }

@Suite struct DrainedRoutesTests {
    private func answer(_ lookup: String, _ table: RoutingTable, at seconds: UInt64, wait: Duration? = nil) -> RouteAnswer {
        RouteAnswer(to: lookup, from: table, reconnectWait: ReconnectWait(wait), now: instant(seconds))
    }

    @Test func onlyTheLatestLossCounts() {
        var table = RoutingTable()
        table.noteRemoteLoss("shop", now: instant(1), inDrain: true)
        #expect(answer("shop", table, at: 2).wasLostInDrain)
        _ = table.register(worker: 1, tunnel: 1, endpoint: "shop", kind: .session)
        #expect(!answer("shop", table, at: 2).wasLostInDrain)
        table.noteRemoteLoss("shop", now: instant(2), inDrain: true)
        _ = table.unregister(worker: 1, tunnel: 1, endpoint: "shop", now: instant(3))
        #expect(!answer("shop", table, at: 3).wasLostInDrain)
    }

    @Test func aForgottenLossLeavesNothingBehind() {
        var table = RoutingTable()
        table.noteRemoteLoss("shop", now: instant(1), inDrain: true)
        table.noteRemoteLoss("blog", now: instant(100))
        #expect(!table.wasLostInDrain("shop"))
    }

    @Test func aSearchFindsAnEndpointForAsLongAsRequestsWait() {
        var table = RoutingTable()
        table.noteRemoteLoss("Shop", now: instant(1), inDrain: true)
        table.noteRemoteLoss("Blog", now: instant(1))
        let shop = NameSearch.question(for: "shop")
        #expect(answer(shop, table, at: 10).remote.count == 1)
        #expect(answer(shop, table, at: 11).remote.isEmpty)
        #expect(answer(shop, table, at: 3, wait: .seconds(2)).remote.isEmpty)
        #expect(answer(NameSearch.question(for: "blog"), table, at: 3).remote.isEmpty)
    }

    @Test(arguments: [NodeStatus.active, .draining, .unreachable])
    func anUnreachableNodeServesNothing(status: NodeStatus) {
        var table = RoutingTable()
        _ = table.remote.setNode("b", status, nil)
        _ = table.remote.set("shop", node: "b", count: 1)
        #expect(answer("shop", table, at: 1).isServed(reachableBy: table.remote) == (status != .unreachable))
    }
}
