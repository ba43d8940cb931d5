// One connection between two workers, of one node or of two, that carries many requests at once. See docs/dev/protocol-link.md.
//
// The frames of one turn leave in one system call. The link always reads, so a slow client delays nobody else.

internal import PikoBase
internal import PikoMemory
public import PikoReactor

/// Serves the exchanges that the other worker begins.
public protocol RelayLinkDelegate: AnyObject {
    /// An exchange begins on a new channel. Set the channel's delegate, or the exchange is reset. Its first bytes follow at once.
    func link(_ link: RelayLink, accepted channel: LinkChannel, introduction: Span<UInt8>)
    /// An exchange begins where an earlier one ran. Return false if that channel's user can't serve it; `accepted` then follows.
    func link(_ link: RelayLink, reuses channel: LinkChannel, introduction: Span<UInt8>) -> Bool
    /// Whether the payload of a `proof` frame is good. If not, the link ends as malformed.
    func link(_ link: RelayLink, acceptsProof proof: Span<UInt8>) -> Bool
    /// A channel has ended, and no other is open.
    func linkBecameEmpty(_ link: RelayLink)
    /// The other worker begins no more exchanges.
    func linkFellQuiet(_ link: RelayLink)
    /// The link is over. Its channels fail next.
    func linkEnded(_ link: RelayLink, isMalformed: Bool)
}

extension RelayLinkDelegate {
    public func link(_ link: RelayLink, acceptsProof proof: Span<UInt8>) -> Bool { false }
    public func linkBecameEmpty(_ link: RelayLink) {}
}

/// A link and its channels.
public final class RelayLink: ChannelDelegate {
    /// What the next bytes are.
    private enum Expecting {
        case header
        case introduction(LinkFrame)
        /// The frame's `length` counts down.
        case payload(LinkFrame)
    }

    private let carrier: Channel
    /// Nil once the link is over.
    private var delegate: (any RelayLinkDelegate)?
    /// By slot: the channels that this side has opened, and those that the peer has.
    private var opened: [LinkChannel?] = []
    private var accepted: [LinkChannel?] = []
    private var freeSlots: [UInt16] = []
    var serial: UInt32 = 0
    private var waiting: [LinkChannel] = []
    #if !DEBUG
    @safe @exclusivity(unchecked)
    #endif
    private var expecting = Expecting.header
    /// The start of a header that is not whole yet.
    private var partial = ByteBuffer()
    private var introduction = ByteBuffer()
    /// Whether `introduction` waits for the first byte of its exchange. An idle user could otherwise close between the two.
    private var isBeginning = false
    private var hasSaidLast = false
    /// Whether the peer begins no more exchanges.
    public private(set) var isQuiet = false
    /// Whether any frame but a proof ends the link.
    private var awaitsProof = false
    public private(set) var channelCount = 0
    /// Told of each report of progress, in both directions, until the link ends. Only large transfers cause them.
    public var reported: ((LinkChannel) -> Void)?
    let windows: LinkWindows
    /// Why the open channels are cut if the link breaks.
    private var lossCause = FailureCause.workerFailed
    /// What all channels together have in flight beyond their first windows.
    var excessBytes = 0

    /// Takes over a socket to a sibling and starts to read it.
    public convenience init(_ stream: Stream, delegate: any RelayLinkDelegate) { self.init(stream, windows: .siblings, delegate: delegate) }

    /// The same for a connection to another node, whose first frame must be a proof.
    public convenience init(toNode carrier: Channel, delegate: any RelayLinkDelegate) {
        self.init(carrier, windows: LinkWindows(roundTrip: carrier.sendState?.roundTrip ?? .zero), delegate: delegate)
        awaitsProof = true
        lossCause = .nodeUnreachable
        (carrier as? TLSChannel)?.collectsWrites = true
    }

    private init(_ carrier: Channel, windows: LinkWindows, delegate: any RelayLinkDelegate) {
        self.carrier = carrier
        self.windows = windows
        self.delegate = delegate
        super.init()
        carrier.delegate = self
        carrier.resumeReading()
    }

    /// Whether a new exchange would queue behind others, or could not grow its window.
    public var isCongested: Bool { !carrier.isWritable || excessBytes > LinkWindows.excessBytesMax / 2 }

    /// Whether `open` would find no slot.
    public var isFull: Bool { freeSlots.isEmpty && opened.count == LinkFrame.slotsMax }

    /// Whether the kernel has taken every frame.
    public var isFlushed: Bool { carrier.pendingBytes == 0 }

    /// Whether the peer is so far behind that new exchanges should go another way. Queued frames stay when their client leaves.
    public var isBacklogged: Bool { carrier.pendingBytes > Self.backlogBytesMax }

    /// The same for byte streams, which have no other way.
    public var refusesStreams: Bool { carrier.pendingBytes > 4 * Self.backlogBytesMax }

    private static let backlogBytesMax = 8_388_608

    /// A new channel, on which `begin` comes first. Nil if the link is full or ending.
    public func open() -> LinkChannel? {
        guard delegate != nil, !hasSaidLast else { return nil }
        if freeSlots.isEmpty, opened.count < LinkFrame.slotsMax {
            freeSlots.append(UInt16(opened.count))
            opened.append(nil)
        }
        guard let slot = freeSlots.popLast() else { return nil }
        let channel = LinkChannel(self, slot: slot, isOpener: true)
        opened[Int(slot)] = channel
        channelCount += 1
        return channel
    }

    /// Promises to begin no more exchanges. Running ones go on.
    public func sayLast() {
        if !exchange(&hasSaidLast, with: true) { send(LinkFrame(kind: .last)) }
    }

    /// Sends 1 to 256 bytes for the peer's delegate to judge.
    public func prove(_ proof: [UInt8]) { send(LinkFrame(kind: .proof, length: UInt32(proof.count)), proof.span) }

    /// Ends the link after its queued frames. Open channels fail.
    public func close() {
        carrier.close()
        release(isMalformed: false)
    }

    /// Ends the link at once.
    public func abort() { end(isMalformed: false) }

    // MARK: For channels

    var hasRoom: Bool { carrier.isWritable }

    func wakeWhenDrained(_ channel: LinkChannel) { waiting.append(channel) }

    func nextSerial() -> UInt32 {
        serial = serial == .max ? 1 : serial + 1
        return serial
    }

    func send(_ frame: LinkFrame, _ payload: Span<UInt8> = Span()) {
        let header = frame.encoded
        carrier.write(header.span)
        if !payload.isEmpty { carrier.write(payload) }
    }

    func remove(_ channel: LinkChannel) {
        if channel.isOpener {
            opened[Int(channel.slot)] = nil
            freeSlots.append(channel.slot)
        } else {
            accepted[Int(channel.slot)] = nil
        }
        channelCount -= 1
        if channelCount == 0 { delegate?.linkBecameEmpty(self) }
    }

    // MARK: From the socket

    public override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        var offset = 0
        while offset < bytes.count, delegate != nil {
            switch expecting {
            case .header:
                offset += readHeader(bytes.span.extracting(offset...))
            case .introduction(let frame):
                let count = min(bytes.count - offset, Int(frame.length) - introduction.count)
                introduction.append(bytes.span.extracting(offset..<offset + count))
                offset += count
                if introduction.count == frame.length { introduced(frame) }
            case .payload(var frame):
                let count = min(bytes.count - offset, Int(frame.length))
                frame.length -= UInt32(count)
                expecting = frame.length == 0 ? .header : .payload(frame)
                if exchange(&isBeginning, with: false) { begin(frame) }
                var piece = bytes._mutatingExtracting(offset..<offset + count)
                offset += count
                addressee(frame)?.receive(&piece)
            }
        }
    }

    /// Returns the bytes used.
    private func readHeader(_ bytes: Span<UInt8>) -> Int {
        if partial.isEmpty, bytes.count >= LinkFrame.bytes {
            handle(LinkFrame(bytes))
            return LinkFrame.bytes
        }
        let count = min(bytes.count, LinkFrame.bytes - partial.count)
        partial.append(bytes.extracting(0..<count))
        if partial.count == LinkFrame.bytes {
            let frame = LinkFrame(partial.span)
            partial.removeAll()
            handle(frame)
        }
        return count
    }

    private func handle(_ frame: LinkFrame?) {
        guard let frame, !isBeginning || frame.kind == .data && frame.isFromOpener else { return end(isMalformed: true) }
        guard !awaitsProof || frame.kind == .proof else { return end(isMalformed: true) }
        switch frame.kind {
        case .begin, .proof:
            introduction.removeAll()
            expecting = .introduction(frame)
        case .data: if frame.length > 0 { expecting = .payload(frame) }
        case .window: addressee(frame)?.peerTook(Int(frame.length))
        case .finish: addressee(frame)?.peerFinished()
        case .close: addressee(frame)?.peerClosed()
        case .reset: addressee(frame)?.fail(.reset, for: FailureCause(resetCode: frame.length))
        case .last:
            isQuiet = true
            delegate?.linkFellQuiet(self)
        }
    }

    private func introduced(_ frame: LinkFrame) {
        expecting = .header
        guard frame.kind == .proof else { return isBeginning = true }
        let proof = [UInt8](copying: introduction.span)
        guard delegate?.link(self, acceptsProof: proof.span) == true else { return end(isMalformed: true) }
        awaitsProof = false
    }

    /// Nil for a frame of an exchange that is over.
    private func addressee(_ frame: LinkFrame) -> LinkChannel? {
        let slot = Int(frame.slot)
        guard slot < (frame.isFromOpener ? accepted.count : opened.count), let channel = frame.isFromOpener ? accepted[slot] : opened[slot]
        else { return nil }
        return channel.serial == frame.serial ? channel : nil
    }

    private func begin(_ frame: LinkFrame) {
        let slot = Int(frame.slot)
        guard let delegate else { return }
        var text = ByteBuffer()
        swap(&text, &introduction)
        defer { swap(&text, &introduction) }
        while accepted.count <= slot { accepted.append(nil) }
        if let used = accepted[slot] {
            if used.isReusable, delegate.link(self, reuses: used, introduction: text.span) {
                return used.restart(serial: frame.serial)
            }
            used.fail(.reset)
            guard self.delegate != nil else { return }
        }
        let channel = LinkChannel(self, slot: frame.slot, isOpener: false)
        channel.restart(serial: frame.serial)
        accepted[slot] = channel
        channelCount += 1
        delegate.link(self, accepted: channel, introduction: text.span)
        if channel.delegate == nil { channel.abort() }
    }

    public override func channelDrained(_ channel: Channel) {
        for channel in exchange(&waiting, with: []) { channel.linkDrained() }
    }

    public override func channelEnded(_ channel: Channel) { end(isMalformed: false) }

    public override func channelFailed(_ channel: Channel, error: ChannelError) { end(isMalformed: false) }

    private func end(isMalformed: Bool) {
        if let socket = carrier as? Stream { socket.closeNow() } else { carrier.abort() }
        release(isMalformed: isMalformed)
    }

    private func release(isMalformed: Bool) {
        waiting = []
        reported = nil
        // The delegate hears first, so that requests which are sent again don't take this link.
        delegate.take()?.linkEnded(self, isMalformed: isMalformed)
        for channel in opened + accepted { channel?.fail(.reset, for: lossCause) }
    }
}
