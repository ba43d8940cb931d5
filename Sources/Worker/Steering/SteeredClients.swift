// The TLS clients that siblings have sent here, by endpoint. TLS can't move again. So an endpoint gets only a few. Those with
// HTTP/1.1 are asked to reconnect once it has too much work for one worker. HTTP/2 clients stay, because many fail their requests at a GOAWAY.

import PikoBase
import PikoReactor
import PikoTransport

/// Decides whether this worker keeps a steered client.
final class SteeredClients {
    private struct Entry {
        let endpoint: Endpoint
        /// Closed ones stay until the next review. Weak references would slow down every retain of a channel.
        var channels: [TLSChannel] = []
        var work: UInt64
        var busyUntil = Instant(nanoseconds: 0)
    }

    private let loop: Loop
    private unowned let connections: ConnectionTable
    private var entries: [ObjectIdentifier: Entry] = [:]
    private var timer: CallbackTimer?

    private static let clientsMax = 16
    private static let period = Duration.seconds(1)
    /// The `Endpoint.work` of one period that makes an endpoint busy, and how long it then counts as busy.
    private static let busyWork: UInt64 = 1_000
    private static let busyTime = Duration.seconds(60)

    init(_ loop: Loop, _ connections: ConnectionTable) {
        self.loop = loop
        self.connections = connections
        timer = CallbackTimer(loop) { [unowned self] in review() }
    }

    func hasRoom(for endpoint: Endpoint) -> Bool {
        guard let entry = entries[ObjectIdentifier(endpoint)] else { return true }
        return entry.busyUntil <= loop.now && entry.channels.count(where: \.isAlive) < Self.clientsMax
    }

    func add(_ channel: TLSChannel, of endpoint: Endpoint) {
        if entries.isEmpty { timer?.schedule(after: Self.period) }
        var entry = entries[ObjectIdentifier(endpoint)] ?? Entry(endpoint: endpoint, work: endpoint.work)
        entry.channels = entry.channels.filter(\.isAlive) + [channel]
        entries[ObjectIdentifier(endpoint)] = entry
    }

    private func review() {
        var dismissed: Set<ObjectIdentifier> = []
        for (key, var entry) in entries {
            if !entry.channels.allSatisfy(\.isAlive) { entry.channels.removeAll { !$0.isAlive } }
            if entry.endpoint.work &- exchange(&entry.work, with: entry.endpoint.work) >= Self.busyWork {
                entry.busyUntil = loop.now + Self.busyTime
                // One client is as well off here as anywhere.
                let leaving = entry.channels.dropFirst().filter { !$0.agreedOnHTTP2 }
                dismissed.formUnion(leaving.map { ObjectIdentifier($0) })
                entry.channels.removeAll { dismissed.contains(ObjectIdentifier($0)) }
            }
            entries[key] = entry.channels.isEmpty && entry.busyUntil <= loop.now ? nil : entry
        }
        if !entries.isEmpty { timer?.schedule(after: Self.period) }
        guard !dismissed.isEmpty else { return }
        for client in connections.all where dismissed.contains(ObjectIdentifier(client.channel)) { client.finishSoon(quiet: Self.busyTime) }
    }
}
