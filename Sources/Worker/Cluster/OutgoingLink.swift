// The end of a link that sends this worker's requests to another node.

import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTransport

/// Lends channels to requests, and notices when the peer falls silent.
final class OutgoingLink: NodeLink, StreamLink {
    private final class Upstream: HTTPUpstream {
        private let link: OutgoingLink
        private let slot: UInt16
        /// Set while the exchange counts in the link's `exchanges`.
        var share: LinkShare?

        init(_ channel: LinkChannel, of link: OutgoingLink) {
            self.link = link
            slot = channel.slot
            // The link was there before the request, so its failure says nothing about the node.
            super.init(channel, pool: link.pool, isReused: true)
            link.upstreams[ObjectIdentifier(self)] = self
        }

        override func becameIdle() { endExchange() }

        override func ended() {
            endExchange()
            link.upstreams[ObjectIdentifier(self)] = nil
        }

        private func endExchange() {
            link.transfers.ended(slot: slot)
            guard let share = share.take(), let count = link.exchanges[share] else { return }
            link.exchanges[share] = count > 1 ? count - 1 : nil
        }
    }

    let node: PeerNode
    private let pool: UpstreamPool
    private var upstreams: [ObjectIdentifier: Upstream] = [:]
    private var transfers: LinkTransfers
    /// How many exchanges each owner has here, as far as `take` was told.
    private var exchanges: [LinkShare: Int] = [:]
    private var watch = LinkSilence()
    private lazy var silence = CallbackTimer(links.loop) { [unowned self] in checkSilence() }
    private lazy var disuse = CallbackTimer(links.loop) { [unowned self] in checkUse() }

    /// Queued frames stay when their client leaves, so the windows alone do not bound the queue.
    private static let backlogBytesMax = 33_554_432
    private static let disuseTime = Duration.seconds(3_600)

    init(_ carrier: TLSChannel, to node: PeerNode, in links: NodeLinks) {
        self.node = node
        pool = UpstreamPool(links.loop, idleMax: 1_024, idleTimeout: NodeTable.idleTime)
        transfers = LinkTransfers(now: links.loop.now)
        super.init(carrier, in: links)
        links.telemetry.nodeConnectionOpened()
        relay.reported = { [unowned self] channel in
            let isOver = (channel.delegate as? Upstream)?.isIdle ?? false
            transfers.reported(slot: isOver ? nil : channel.slot, now: self.links.loop.now)
        }
        disuse.schedule(after: Self.disuseTime)
    }

    /// Call it before each request to a node. The request's own head says who its client is.
    static func beginExchange(on channel: Channel) { (channel as? LinkChannel)?.begin { $0.append(UInt8(0)) } }

    /// A connection for one request; nil if the link is full.
    func take(for share: LinkShare? = nil) -> HTTPUpstream? {
        noteUse()
        let taken = pool.take() ?? relay.open().map { Upstream($0, of: self) }
        if let share, let upstream = taken as? Upstream {
            upstream.share = share
            exchanges[share, default: 0] += 1
        }
        return taken
    }

    func serves(_ share: LinkShare) -> Bool { exchanges[share] != nil }

    /// A channel for one exchange, which the caller owns.
    func open() -> Channel? {
        guard let channel = relay.open() else { return nil }
        noteUse()
        Self.beginExchange(on: channel)
        return channel
    }

    var isIdle: Bool { relay.channelCount == pool.count }

    func load() -> LinkLoad {
        if carrier.pendingBytes > Self.backlogBytesMax { return .full }
        if relay.isFull, pool.count == 0 { return .full }
        let now = links.loop.now
        if isIdle { transfers.allEnded(now: now) }
        return transfers.isBusy(now: now) || relay.isCongested ? .busy : .free
    }

    override func leave() {
        node.links.remove(self)
        node.streamLinks.remove(self)
        pool.close()
        super.leave()
    }

    /// Unanswered requests that may be repeated go another way. Running streams stay, because the path may come back.
    func giveUp() {
        leave()
        for upstream in upstreams.values { upstream.giveUp() }
        if relay.channelCount == 0 { relay.abort() }
    }

    private func noteUse() {
        guard !silence.isScheduled else { return }
        silence.schedule(after: LinkSilence.interval)
        disuse.schedule(after: Self.disuseTime)
    }

    private func checkSilence() {
        if carrier.needsNewKeys { leave() }
        guard let state = carrier.sendState, let mark = carrier.acknowledgedMark else { return }
        if watch.isSilent(acknowledged: mark, underWay: LinkSilence.bytesUnderWay(state)) {
            giveUp()
            return links.fellSilent(node)
        }
        if state.unacknowledged > 0 { noteUse() }
    }

    private func checkUse() {
        if relay.channelCount == 0 { leave() } else { disuse.schedule(after: Self.disuseTime) }
    }

    // MARK: From the link

    override func link(_ link: RelayLink, acceptsProof proof: Span<UInt8>) -> Bool {
        guard super.link(link, acceptsProof: proof) else { return false }
        node.proxyFault.clear()
        return true
    }

    override func linkEnded(_ link: RelayLink, isMalformed: Bool) {
        super.linkEnded(link, isMalformed: isMalformed)
        silence.cancel()
        disuse.cancel()
        links.telemetry.nodeConnectionClosed()
        // In TLS 1.3, a node rejects our certificate only after our side of the handshake.
        guard let reason = NodeTable.certificateFailure(carrier) else { return }
        node.proxyFault.failed(node.id, .proxy, reason, isTLS: true, at: links.loop.now, log: links.telemetry.log)
    }
}
