// Features' messages keep the wire forms of version 0.3.0.

import PikoBase
import PikoControl
import PikoFleet
import PikoJSON
import Testing

@Suite struct FeatureMessageTests {
    private static let inventoryText = "{\"reset\":true}\n{\"tunnel\":1,\"endpoint\":\"e\",\"facts\":{}}\n{\"gone\":2}\n"
    private static let proofNumber: UInt64 = 0x4000_0000_0000_0005

    private static let requests: [(FeatureRequest, ControlPacket)] = [
        (
            .inventory([.reset, .open(tunnel: 1, endpoint: "e", facts: .object([])), .closed(tunnel: 2)]),
            ControlPacket(.reportRequest(request: 0, path: "devices"), ControlFields(.inventory, line: inventoryText))
        ),
        (
            .spendProof(request: 5, digest: 6, time: Instant(nanoseconds: 7)),
            ControlPacket(.reportRequest(request: proofNumber, path: "devices/proof/6/7"))
        ),
        (.login(LoginQuestion(provider: "work")), ControlPacket(.login, ControlFields(.login, line: "0 work   "))),
    ]

    private static let updates: [(FeatureUpdate, ControlPacket)] = [
        (
            .fleetOrder(tunnel: 4, FleetOrder(.diagnose)),
            ControlPacket(
                .inquire(request: 0, path: "devices"), ControlFields(.orders, line: #"{"tunnel":4,"order":{"action":"diagnose"}}"#))
        ),
        (.pingDevice(tunnel: 4), ControlPacket(.inquire(request: 0, path: "devices"), ControlFields(.orders, line: #"{"tunnel":4}"#))),
        (.leases([.begin, .end]), ControlPacket(.leases, ControlFields(.leases, line: "begin\nend\n"))),
        (.certificates(bytes: 9), ControlPacket(.credentials(bytes: 9), ControlFields(.certificates, line: ""))),
    ]

    @Test(arguments: requests) func aRequestKeepsItsForm(_ request: FeatureRequest, _ packet: ControlPacket) {
        #expect(request.packets == [packet])
        #expect(FeatureRequest(packet.message, packet.fields) == request)
    }

    @Test(arguments: updates) func anUpdateKeepsItsForm(_ update: FeatureUpdate, _ packet: ControlPacket) {
        #expect(update.packets == [packet])
        #expect(FeatureUpdate(packet.message, packet.fields) == update)
        #expect(packet.isUnderstood(by: .own) && packet.isUnderstood(by: []) == packet.fields.isEmpty)
    }

    @Test func otherMessagesBelongToNoFeature() {
        let messages: [ControlMessage] = [
            .reportRequest(request: 1, path: "devices"), .reportRequest(request: 1, path: "devices/proof/6/7"), .credentials(bytes: 9),
            .inquire(request: 0, path: "tunnels"), .reportPage(request: 1, status: 200, bytes: [], last: true),
        ]
        for message in messages {
            #expect(FeatureRequest(message, ControlFields()) == nil && FeatureUpdate(message, ControlFields()) == nil)
        }
    }

    @Test func anUnknownVerdictRefusesTheProof() {
        let page = ControlMessage.reportPage(request: Self.proofNumber, status: 503, bytes: [], last: true)
        #expect(FeatureUpdate(page, ControlFields()) == .proofSpent(request: 5, .replayed))
    }
}
