// The links over which this worker relays requests to its siblings, and serves theirs (docs/dev/protocol-link.md).
//
// A request borrows a channel from its link's pool. Memory therefore follows the requests in flight, and not clients times workers.

import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport

/// The client of a relayed request.
struct RelayedClient {
    let peer: PeerAddress
    /// A `MoveCount`.
    let moves: UInt8

    /// Where the introduction has the client's address as text, which saves the sibling from formatting it for each request.
    static let hostOffset = 1 + PeerAddress.encodedBytes

    func write(host: [UInt8], into introduction: inout ByteBuffer) {
        introduction.append(moves)
        introduction.append(peer.bytes.span)
        introduction.append(host.span)
    }
}

extension RelayedClient {
    init?(_ introduction: Span<UInt8>) {
        guard introduction.count >= Self.hostOffset, MoveCount.isRelayed(introduction[0]),
            let peer = PeerAddress(encoded: introduction.extracting(1..<Self.hostOffset))
        else { return nil }
        self.init(peer: peer, moves: introduction[0])
    }
}

/// The links to one sibling. There are two if both workers made one at the same time.
final class RelayLinks: RelayLinkDelegate {
    /// An idle channel holds memory at both workers, and keeps a retiring sibling alive.
    private static let idleTime = Duration.seconds(1)
    private static let idleMax = 1_024

    private let sibling: UInt32
    private let telemetry: WorkerTelemetry
    private unowned let receiver: any SiblingReceiver
    private let pool: UpstreamPool
    /// The first one carries new exchanges.
    private var links: [RelayLink] = []
    private var isParted = false

    init(_ loop: Loop, sibling: UInt32, telemetry: WorkerTelemetry, receiver: any SiblingReceiver) {
        self.sibling = sibling
        self.telemetry = telemetry
        self.receiver = receiver
        pool = UpstreamPool(loop, idleMax: Self.idleMax, idleTimeout: Self.idleTime)
    }

    var isEmpty: Bool { links.isEmpty }
    var isQuiet: Bool { links.allSatisfy(\.isQuiet) }
    var isFlushed: Bool { links.allSatisfy(\.isFlushed) }

    /// `isPreferred`: the worker with the lower number made it. Both workers use that link, so that their frames share writes.
    func add(_ stream: Stream, isPreferred: Bool) {
        guard links.count < 2 else { return stream.abort() }
        let link = RelayLink(stream, delegate: self)
        links.insert(link, at: isPreferred ? 0 : links.count)
        if isParted { link.sayLast() }
    }

    /// A connection for one exchange; nil if the link is full.
    func take(forStream: Bool) -> HTTPUpstream? {
        if links.contains(where: { forStream ? $0.refusesStreams : $0.isBacklogged }) { return nil }
        return pool.take() ?? links.first?.open().map { HTTPUpstream($0, pool: pool) }
    }

    /// The sibling is about to end, and gets no more requests.
    func part() {
        isParted = true
        pool.close()
        for link in links { link.sayLast() }
    }

    // MARK: From the links

    func link(_ link: RelayLink, accepted channel: LinkChannel, introduction: Span<UInt8>) {
        guard let client = RelayedClient(introduction) else { return telemetry.controlMessageRefused() }
        receiver.serve(channel, Arrival(listener: .proxy, peer: client.peer, moves: client.moves, sibling: sibling))
    }

    func link(_ link: RelayLink, reuses channel: LinkChannel, introduction: Span<UInt8>) -> Bool {
        guard let client = RelayedClient(introduction), let connection = channel.delegate as? ProxyConnection else { return false }
        return connection.serveNext(client, host: introduction.extracting(RelayedClient.hostOffset...))
    }

    func linkFellQuiet(_ link: RelayLink) { receiver.siblingIsQuiet() }

    func linkEnded(_ link: RelayLink, isMalformed: Bool) {
        links.removeAll { $0 === link }
        pool.close { _ in true }
        if isMalformed { telemetry.controlMessageRefused() }
        receiver.siblingIsQuiet()
    }
}

extension Worker {
    func serve(_ channel: LinkChannel, _ arrival: Arrival) { connections.serve(channel, arrival, input: ByteBuffer()) }
}
