// The numbers of a port's flows and lanes. Pure.
//
// They follow from a secret and the client's address alone. So the agent finds a flow's socket even after a worker has crashed with its table.

import PikoBase
import PikoReactor

/// The secrets of one port for one endpoint.
package struct FlowKeys: Equatable {
    static let laneCount = 4
    package static let byteCount = 64

    private let words: [UInt64]

    package init(_ bytes: [UInt8]) { words = (0..<Self.byteCount / 8).map { bytes.span.word(at: 8 * $0) } }

    func secret(ofLane index: Int) -> UInt64 { words[4 + index] }

    static func lane(of flow: UInt64) -> Int { Int(flow % UInt64(laneCount)) }

    /// A keyed hash. The table compares addresses too, so a collision drops the later client's datagrams and misdirects none.
    func flow(of path: DatagramPath) -> UInt64 {
        func mix(_ left: UInt64, _ right: UInt64) -> UInt64 {
            let product = left.multipliedFullWidth(by: right)
            return product.high ^ product.low
        }
        let peer = mix(path.peer.high ^ words[0], path.peer.low ^ words[1])
        let local = mix(path.local.high ^ words[2], path.local.low ^ words[3])
        return mix(mix(peer ^ words[2], (UInt64(path.scope) << 16 | UInt64(path.port)) ^ words[3]), local ^ words[0])
    }
}
