// A port's flows on their way to another worker, as big-endian words (docs/dev/protocol-udp.md). Pure.

import PikoBase
import PikoReactor

/// What the next worker needs to answer clients before they send again.
struct SavedFlows {
    private static let version: UInt64 = 1
    private static let flowWords = 9

    /// The agent of each lane.
    var agents: [UInt64]
    var flows: [Flow]

    func bytes(_ keys: FlowKeys) -> [UInt8] {
        var words = [Self.version, keys.secret(ofLane: 0)] + agents
        for flow in flows {
            let path = flow.path
            let small = UInt64(path.scope) << 32 | UInt64(path.port) << 16 | UInt64(flow.turns)
            words += [path.peer.high, path.peer.low, path.local.high, path.local.low, small]
            words += [flow.started, flow.lastUsed, flow.bytesIn, flow.bytesOut]
        }
        return words.flatMap { word in stride(from: 56, through: 0, by: -8).map { UInt8(truncatingIfNeeded: word >> $0) } }
    }
}

extension SavedFlows {
    /// Returns nil for another version, port or endpoint.
    init?(_ bytes: Span<UInt8>, _ keys: FlowKeys, now: UInt64) {
        let (words, first) = ((0..<bytes.count / 8).map { bytes.word(at: 8 * $0) }, 2 + FlowKeys.laneCount)
        guard words.count >= first, words[0] == Self.version, words[1] == keys.secret(ofLane: 0) else { return nil }
        agents = Array(words[2..<first])
        flows = stride(from: first, through: words.count - Self.flowWords, by: Self.flowWords).map { start in
            let small = words[start + 4]
            let path = DatagramPath(
                peer: IPAddress(high: words[start], low: words[start + 1]), port: UInt16(truncatingIfNeeded: small >> 16),
                local: IPAddress(high: words[start + 2], low: words[start + 3]), scope: UInt32(small >> 32))
            var flow = Flow(id: keys.flow(of: path), path: path, now: min(words[start + 6], now))
            (flow.started, flow.turns) = (min(words[start + 5], flow.lastUsed), UInt8(min(small & 0xff, 4)))
            (flow.bytesIn, flow.bytesOut) = (words[start + 7], words[start + 8])
            return flow
        }
    }
}
