// Compares this node's clock with a few peers' clocks. Nodes whose clocks differ refuse each other's requests, and drop claims early.

import PikoBase
import PikoFeatureSeam
import PikoReactor
import PikoTelemetry

/// Asks after the start, after the clock was set, while it differs, and otherwise rarely.
final class ClockWatch: NodeFeature {
    private let parts: NodeParts
    private let cluster: () -> Cluster?
    private var bootTime = ClockWatch.currentBootTime
    private var nextComparison = Instant(nanoseconds: 0)
    /// By how many seconds this node is ahead of each peer that differs, and since when it knows.
    private var differences: [String: (seconds: Int64, since: UInt64)] = [:]
    private lazy var timer = CallbackTimer(parts.loop) { [unowned self] in tick() }

    /// In seconds. Nodes refuse each other's requests at twice as much.
    static let differenceMax: Int64 = 15
    private static let service = "clock"
    private static let interval = Duration.seconds(5)
    private static let idleInterval = Duration.seconds(3_600)
    private static let peersMax = 2

    init(_ parts: NodeParts, cluster: @escaping () -> Cluster?) {
        self.parts = parts
        self.cluster = cluster
        parts.calls.serve(Self.service) { _, _, reply in reply(Array(String(StateFolder.now).utf8)) }
    }

    /// It changes only when the wall clock is set.
    private static var currentBootTime: Int64 { Int64(StateFolder.now) - Int64(SystemClock.now.nanoseconds / 1_000_000_000) }

    func start() { timer.schedule(after: Self.interval) }
    func stop() { timer.cancel() }

    private func tick() {
        timer.schedule(after: Self.interval)
        let wasSet = abs(exchange(&bootTime, with: Self.currentBootTime) - Self.currentBootTime) > 2
        // Under the wrong time, this node may have taken its peers' claims for expired.
        if wasSet { cluster()?.repeatNotes() }
        let peers = parts.records.peers
        differences = differences.filter { peers.contains($0.key) }
        guard !peers.isEmpty, wasSet || !differences.isEmpty || nextComparison <= parts.loop.now else { return }
        nextComparison = parts.loop.now + Self.idleInterval
        for peer in differences.isEmpty ? Array(peers.shuffled().prefix(Self.peersMax)) : Array(differences.keys) { compare(with: peer) }
    }

    private func compare(with peer: String) {
        parts.calls.call(peer, Self.service, []) { [unowned self] result in
            guard let bytes = try? result.get(), let time = Int64(String(decoding: bytes, as: UTF8.self)), time >= 0 else { return }
            let ahead = Int64(StateFolder.now) - time
            differences[peer] = abs(ahead) > Self.differenceMax ? (ahead, differences[peer]?.since ?? StateFolder.now) : nil
        }
    }

    var problems: [Problem] {
        differences.sorted { $0.key < $1.key }.map { peer, difference in
            let gap = "\(abs(difference.seconds)) s \(difference.seconds > 0 ? "ahead of" : "behind")"
            let text =
                "this node's clock is \(gap) node \(parts.records.roster.label(peer)), so requests between them may fail; synchronise both"
            return Problem(.configuration, .critical, since: difference.since, text)
        }
    }
}
