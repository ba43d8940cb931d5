// Who counts as a member, and which address a node takes at its start.

import PikoConfig
import PikoDocuments
import PikoGossip
import PikoNodeState
import PikoReactor
import Testing

@testable import PikoFeatureSeam
@testable import PikoSupervisor

@Suite struct MemberTests {
    private func state(_ status: GossipNodeStatus?, _ record: MemberRecord?, isRemoved: Bool = false) -> MemberState? {
        let node = status.map { GossipNode(id: "b", incarnation: 1, address: GossipAddress("10.0.0.2:8003"), status: $0) }
        let roster = Roster(own: "a", records: ["b": record].compactMapValues { $0 }, gossip: ["b": node].compactMapValues { $0 }) { _ in
            isRemoved
        }
        return roster["b"]?.state
    }

    @Test func aRecordOutlastsGossip() {
        let running = MemberRecord(id: "b")
        let stopped = MemberRecord(id: "b", stopped: 1)
        #expect(state(nil, running) == .unreachable)
        #expect(state(.left, running) == .stopped)
        #expect(state(nil, stopped) == .stopped)
        #expect(state(.active, stopped) == .active)
        #expect(state(.unreachable, nil) == .unreachable)
        #expect(state(.unreachable, nil, isRemoved: true) == nil)
        #expect(state(.active, nil, isRemoved: true) == .active)
    }

    @Test func onlyTheSameMachineReplacesAMember() {
        let old = MemberRecord(id: "pod-1-abc", host: "pod-1", gossipAddress: "10.0.0.1:8003")
        #expect(MemberRecord(id: "pod-1-xyz", host: "pod-1", gossipAddress: "10.0.0.9:8003").replaces(old, idPrefix: "pod-1-"))
        #expect(MemberRecord(id: "xyz", host: "pod-1", gossipAddress: "10.0.0.1:8003").replaces(old))
        #expect(!MemberRecord(id: "pod-1-fixed", host: "pod-1", gossipAddress: "10.0.0.9:8003").replaces(old))
        #expect(!MemberRecord(id: "pod-2-xyz", host: "pod-2", gossipAddress: "10.0.0.1:8003").replaces(old))
    }

    /// The node had 10.0.0.1. The first of `hosts` leads to its peers.
    private func moved(_ origin: NodeAddress.Origin?, _ hosts: [String], proxy: String = ":443") throws -> [String]? {
        let addresses = hosts.compactMap { SocketAddress(address: $0, port: 0) }
        let node = SettingValues([AddressMove.key: ["10.0.0.1:9003"], "proxy.advertise_addr": ["10.0.0.1"]])
        let network = AddressMove.Network(addresses: addresses, towardsPeers: addresses.first, usual: nil)
        let move = try AddressMove(node: node, shared: SettingValues(["proxy.bind_addr": [proxy]]), origin: origin, network: network)
        return move.map { [$0.settings[AddressMove.key], $0.settings["proxy.advertise_addr"]] }
    }

    @Test func onlyAnAddressThatNobodyNamedMoves() throws {
        #expect(try moved(.routed, ["10.0.0.2", "10.0.0.1"]) == ["10.0.0.2:9003", "10.0.0.2"])
        #expect(try moved(nil, ["fd00::2"]) == ["[fd00::2]:9003", "[fd00::2]"])
        #expect(try moved(nil, ["10.0.0.2", "10.0.0.1"]) == nil)
        #expect(try moved(.named, ["10.0.0.2"]) == nil)
        #expect(try moved(.routed, []) == nil)
    }

    @Test func aPrivatePortNeverBecomesPublic() throws {
        #expect(try moved(.routed, ["192.0.2.1"]) != nil)
        #expect(try moved(.routed, ["10.0.0.2"], proxy: "this-node:443") != nil)
        #expect(throws: ConfigError.self) { try moved(.routed, ["192.0.2.1"], proxy: "this-node:443") }
    }
}
