// Requests that wait: each for one thing, at the endpoint or the node that it waits for, first come, first served. Each of them has a
// deadline, which its connection keeps.
//
// Questions to the supervisor are bounded by their rate (RouteTable), connections to a node by their number (NodeTable), and streams by
// the connections of clients. Requests that wait for an agent hold their bodies for seconds, so they are bounded here, over all endpoints.

import PikoConfig
import PikoServerSettings

/// What a request waits for.
enum WaitReason: Equatable, Sendable {
    /// The supervisor's answer about who has the endpoint.
    case answer
    /// That one of this worker's agents takes another stream.
    case stream
    /// That an agent comes back.
    case agent
    /// A connection to another node.
    case connection
}

/// The requests that wait at one place.
struct WaitingRequests {
    private var entries: [(request: Router, reason: WaitReason)] = []

    var isEmpty: Bool { entries.isEmpty }
    var count: Int { entries.count }

    mutating func add(_ request: Router, for reason: WaitReason) { entries.append((request, reason)) }

    /// The request waits no longer.
    mutating func remove(_ request: Router) {
        if let index = entries.firstIndex(where: { $0.request === request }) { entries.remove(at: index) }
    }

    /// Who has waited longest.
    mutating func takeFirst(for reason: WaitReason) -> Router? {
        entries.firstIndex { $0.reason == reason }.map { entries.remove(at: $0).request }
    }

    mutating func takeAll(for reason: WaitReason) -> [Router] {
        let taken = entries.filter { $0.reason == reason }
        if !taken.isEmpty { entries.removeAll { $0.reason == reason } }
        return taken.map(\.request)
    }
}

/// The room for requests that wait for an agent to come back.
final class WaitingRoom {
    private var countMax = 0
    private var bytesMax = 0
    private(set) var count = 0
    private var bytes = 0

    init(_ config: ServerConfig.Proxy) { configure(config) }

    /// Applies new limits. Requests that already wait stay.
    func configure(_ config: ServerConfig.Proxy) {
        countMax = config.waitingMax
        bytesMax = config.waitingBytesMax
    }

    /// Lets a request in that holds so many bytes; false: there is no room.
    func enter(holding held: Int) -> Bool {
        guard count < countMax, grow(by: held) else { return false }
        count += 1
        return true
    }

    /// A waiting request holds more bytes; false: there is no room for them.
    func grow(by more: Int) -> Bool {
        guard bytes + more <= bytesMax else { return false }
        bytes += more
        return true
    }

    func leave(holding held: Int) {
        count -= 1
        bytes -= held
    }
}
