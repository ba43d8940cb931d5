// The inviting node's half of the test that `piko server join` makes before it spends its token.

import PikoBase
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoText

/// Knocks at a guest's ports, and listens for the guest's datagram.
final class CallBack {
    private let loop: Loop
    /// Oldest first.
    private var marks: [(bytes: [UInt8], wasHeard: Bool)] = []
    private var knocks: [PortKnock] = []
    private lazy var timer = CallbackTimer(loop) { [unowned self] in
        for knock in exchange(&knocks, with: []) { knock.close() }
        marks = []
    }

    private static let knocksMax = 2 * Invitations.countMax
    private static let life = Duration.seconds(30)

    init(_ loop: Loop) { self.loop = loop }

    func newMark() -> String {
        let mark = Hex.encode(Random.bytes(16))
        marks = marks.suffix(Invitations.countMax - 1) + [(Array(mark.utf8), false)]
        timer.schedule(after: Self.life)
        return mark
    }

    /// Whether a packet at the gossip port is a guest's mark.
    func take(_ packet: [UInt8]) -> Bool {
        guard let index = marks.firstIndex(where: { $0.bytes == packet }) else { return false }
        marks[index].wasHeard = true
        return true
    }

    /// Returns whether the guest's own datagram has arrived.
    func knock(_ request: JSONValue, from own: SocketAddress) -> Bool {
        guard let mark = marks.first(where: { $0.bytes.elementsEqual(request.text("mark").utf8) }) else { return false }
        for address in (request["tcp"]?.allStrings ?? []).prefix(2).compactMap({ SocketAddress(text: $0) }) {
            if knocks.count >= Self.knocksMax { knocks.removeFirst().close() }
            knocks.append(PortKnock(address, sending: mark.bytes, loop))
        }
        if let address = SocketAddress(text: request.text("udp")) { PortKnock.sendDatagram(mark.bytes, from: own, to: address, loop) }
        timer.schedule(after: Self.life)
        return mark.wasHeard
    }
}
