// Finds nodes that serve `admin.host` to every address, although this node restricts it. The host is shared, but `admin.access` is not.

import PikoBase
import PikoFeatureSeam
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// The node with the list asks the others.
final class AdminAccessWatch {
    private struct Peer {
        var nextQuestion = Instant(nanoseconds: 0)
        /// In seconds since 1970. Nil unless it is known to have no list.
        var openSince: UInt64?
    }

    private let parts: NodeParts
    private let config: () -> ServerConfig
    private var peers: [String: Peer] = [:]
    private lazy var timer = CallbackTimer(parts.loop) { [unowned self] in tick() }

    private static let interval = Duration.seconds(5)
    /// For a peer that has a list.
    private static let idleInterval = Duration.seconds(60)

    init(_ parts: NodeParts, config: @escaping () -> ServerConfig) {
        self.parts = parts
        self.config = config
    }

    func start() {
        parts.calls.serve(AdminHostCheck.accessCall) { [unowned self] _, _, reply in
            reply(Array(AdminHostCheck.accessText(config()).utf8))
        }
        timer.schedule(after: Self.interval)
    }

    func stop() { timer.cancel() }

    var problems: [Problem] {
        let text = """
            it has no admin.access, so it serves admin.host to addresses that other nodes refuse; give it their list and reload, \
            or set admin.access.allow to 0.0.0.0/0 and ::/0
            """
        return peers.compactMapValues(\.openSince).sorted { $0.key < $1.key }.map { node, since in
            Problem(.configuration, .warning, of: .node(node), since: since, text)
        }
    }

    private func tick() {
        timer.schedule(after: Self.interval)
        let watched = AdminHostCheck.restrictsHost(config()) ? parts.records.peers : []
        peers = peers.filter { watched.contains($0.key) }
        for node in watched where peers[node, default: Peer()].nextQuestion <= parts.loop.now { ask(node) }
    }

    private func ask(_ node: String) {
        peers[node, default: Peer()].nextQuestion = parts.loop.now + Self.idleInterval
        parts.calls.call(node, AdminHostCheck.accessCall, []) { [unowned self] result in
            guard var peer = peers[node] else { return }
            let answer = try? result.get()
            if let answer {
                let isOpen = AdminHostCheck.hasNoList(String(decoding: answer, as: UTF8.self))
                peer.openSince = isOpen ? peer.openSince ?? StateFolder.now : nil
            }
            if answer == nil || peer.openSince != nil { peer.nextQuestion = parts.loop.now }
            peers[node] = peer
        }
    }
}
