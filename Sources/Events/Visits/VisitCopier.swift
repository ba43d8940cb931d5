// Sends this node's new visits to all other nodes, and stores theirs.

import PikoBase
import PikoFeatureSeam
import PikoReactor
import PikoRecords

/// A node that is away gets nothing. Its `HistoryFetcher` fills the gap.
final class VisitCopier {
    private struct Peer {
        var backlog = EventLines()
        var isSending = false
    }

    private let parts: any FeatureParts
    private var peers: [String: Peer] = [:]
    /// Called once when nothing is left to send.
    private var flushed: (() -> Void)?
    private lazy var timer: CallbackTimer = CallbackTimer(parts.loop) { [unowned self] in flush() }

    private static let service = "visits-news"
    /// Each call costs a TLS handshake, so lines wait for company.
    private static let pause = Duration.seconds(1)
    private static let batchBytes = 128 << 10
    private static let backlogBytesMax = 1 << 20

    init(_ parts: any FeatureParts) { self.parts = parts }

    func start(storingIn store: EventStore) {
        parts.calls.serve(Self.service) { request, _, reply in
            store.append(request)
            reply([])
        }
    }

    func stop() { timer.cancel() }

    /// Whether some node still lacks lines. An upgrade waits for them briefly, because its exec would lose them.
    var isBusy: Bool { peers.values.contains { $0.isSending || !$0.backlog.bytes.isEmpty } }

    /// While it is set, no line waits for company.
    var isHurried = false { didSet { if isHurried { flush() } } }

    func copy(_ lines: [UInt8]) {
        for node in parts.records.peers {
            peers[node, default: Peer()].backlog.bytes += lines
            peers[node]?.backlog.trim(to: Self.backlogBytesMax)
            sendSoon(to: node)
        }
    }

    /// Sends everything now.
    func finish(_ done: @escaping () -> Void) {
        flushed = done
        flush()
    }

    private func sendSoon(to node: String) {
        let waiting = peers[node]?.backlog.bytes.count ?? 0
        if waiting >= (isHurried ? 1 : Self.batchBytes) { return send(to: node) }
        if !timer.isScheduled { timer.schedule(after: Self.pause) }
    }

    private func flush() {
        let live = Set(parts.records.peers)
        peers = peers.filter { $0.value.isSending || live.contains($0.key) && !$0.value.backlog.bytes.isEmpty }
        for node in Array(peers.keys) { send(to: node) }
        if peers.isEmpty { flushed.take()?() }
    }

    private func send(to node: String) {
        guard let peer = peers[node], !peer.isSending else { return }
        peers[node] = Peer(isSending: true)
        parts.calls.callWithRetries(node, Self.service, peer.backlog.bytes) { [unowned self] result in
            peers[node]?.isSending = false
            if case .failure(.failed) = result {
                peers[node]?.backlog.bytes.insert(contentsOf: peer.backlog.bytes, at: 0)
                peers[node]?.backlog.trim(to: Self.backlogBytesMax)
                if !timer.isScheduled { timer.schedule(after: Self.pause) }
            } else if flushed != nil {
                flush()
            } else {
                sendSoon(to: node)
            }
        }
    }
}
