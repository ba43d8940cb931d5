// What both ends of a link between nodes do: prove the cluster key, and end without losing a request.
//
// An end proves its first key at the start, and again whenever that key changes. So a link outlives a rotation, but ends as soon as the key
// of its peer's last proof is removed.

import PikoBase
import PikoCrypto
import PikoMemory
import PikoReactor
import PikoTransport

/// One end of a link.
class NodeLink: RelayLinkDelegate {
    unowned let links: NodeLinks
    let carrier: TLSChannel
    private(set) var relay: RelayLink!
    /// Whether the link only finishes its running exchanges.
    private(set) var isLeaving = false
    private let peer: SocketAddress?
    private let end: LinkKeys.End
    private var ownProof: [UInt8]?
    private var peerProof: [UInt8]?
    private lazy var proofDeadline = CallbackTimer(links.loop) { [unowned self] in relay.abort() }
    private lazy var closing = CallbackTimer(links.loop) { [unowned self] in if relay.channelCount == 0 { relay.close() } }

    private static let proofTime = Duration.seconds(10)

    init(_ carrier: TLSChannel, in links: NodeLinks) {
        self.links = links
        self.carrier = carrier
        peer = carrier.peer
        end = LinkKeys.End(binding: carrier.facts?.binding, isServer: carrier.isServer)
        relay = RelayLink(toNode: carrier, delegate: self)
        // A link is always read, so bytes that stay unacknowledged mean that the peer is gone.
        carrier.setKeepAlive(idle: .seconds(10), interval: .seconds(5), count: 3, userTimeout: .seconds(30))
        links.add(self)
        proofDeadline.schedule(after: Self.proofTime)
        prove()
    }

    /// How long a leaving link stays open without an exchange.
    var closeDelay: Duration { .zero }

    /// Whether the key that the peer has proved is no longer the cluster's.
    final var isOutdated: Bool { peerProof.map { !links.tls.linkKeys.accepts($0, of: end.other) } ?? false }

    /// A stranger gets no proof, which would let it test guesses of the key.
    final func prove() {
        guard !end.isServer || peerProof != nil, let proof = links.tls.linkKeys.proof(of: end), proof != ownProof else { return }
        ownProof = proof
        relay.prove(proof)
        if isLeaving { relay.sayLast() }
    }

    func leave() {
        guard !exchange(&isLeaving, with: true) else { return }
        if ownProof != nil { relay.sayLast() }
        closing.schedule(after: closeDelay)
    }

    // MARK: From the link

    func link(_ link: RelayLink, accepted channel: LinkChannel, introduction: Span<UInt8>) {}

    func link(_ link: RelayLink, reuses channel: LinkChannel, introduction: Span<UInt8>) -> Bool { false }

    func link(_ link: RelayLink, acceptsProof proof: Span<UInt8>) -> Bool {
        let proof = [UInt8](copying: proof)
        peerProof = links.tls.linkKeys.accepts(proof, of: end.other) ? proof : nil
        guard peerProof != nil else { return false }
        proofDeadline.cancel()
        prove()
        return true
    }

    final func linkBecameEmpty(_ link: RelayLink) {
        if isLeaving { closing.schedule(after: closeDelay) }
    }

    final func linkFellQuiet(_ link: RelayLink) { leave() }

    func linkEnded(_ link: RelayLink, isMalformed: Bool) {
        leave()
        closing.cancel()
        proofDeadline.cancel()
        if isMalformed { links.refused(peer, hadProof: peerProof != nil) }
        links.remove(self)
    }
}
