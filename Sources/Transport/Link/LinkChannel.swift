// One slot of a `RelayLink` as a channel. It carries one exchange after another, for any client, like a kept HTTP/1.1 connection.
//
// Writes go to the link at once, so the channel holds no bytes. The window only tells the writer when to stop: a reader that has paused
// gets at most one window more, plus what the writer's own source had in flight. It therefore never holds up the link.

internal import PikoBase
public import PikoMemory
public import PikoReactor

/// A two-way byte stream between two workers.
public final class LinkChannel: Channel {
    /// The reader reports its progress in steps of this size, so a small exchange needs no report.
    private static let reportBytes = 65_536
    /// A writer may send this much while the link is congested.
    private static let smallBytes = 16_384

    private let link: RelayLink
    let isOpener: Bool
    public let slot: UInt16
    #if !DEBUG
    @safe @exclusivity(unchecked)
    #endif
    private var state = State()
    /// Goes out with the next write.
    private var introduction = ByteBuffer()

    private struct State {
        /// Zero before the first exchange.
        var serial: UInt32 = 0
        /// Bytes that the peer has not reported as taken, and bytes that we have not.
        var inFlight = 0
        var unreported = 0
        /// It grows on a long path, and stays so for the next exchange.
        var window = LinkWindows.firstBytes
        /// This channel's part of the link's `excessBytes`.
        var excess = 0
        var isPaused = false
        var owesDrained = false
        var awaitsLink = false
        var isFinished = false
        var peerHasFinished = false
        var isDead = false
    }

    init(_ link: RelayLink, slot: UInt16, isOpener: Bool) {
        self.link = link
        self.slot = slot
        self.isOpener = isOpener
    }

    var serial: UInt32 { state.serial }

    /// Whether both directions are still open.
    var isReusable: Bool { !state.isFinished && !state.peerHasFinished }

    /// Makes the next write the start of a new exchange. `describe` writes 1 to 256 bytes for the peer's `RelayLinkDelegate`.
    public func begin(_ describe: (inout ByteBuffer) -> Void) {
        introduction.removeAll()
        describe(&introduction)
    }

    /// Each exchange starts with a whole window in both directions.
    func restart(serial: UInt32) {
        state.serial = serial
        state.inFlight = 0
        state.unreported = 0
        if state.window > LinkWindows.firstBytes, link.isCongested { state.window = LinkWindows.firstBytes }
        countExcess()
    }

    private func countExcess() {
        let excess = state.isDead ? 0 : max(0, max(state.inFlight, state.unreported) - LinkWindows.firstBytes)
        if excess != state.excess { link.excessBytes += excess - exchange(&state.excess, with: excess) }
    }

    private func frame(_ kind: LinkFrame.Kind, length: Int = 0) -> LinkFrame {
        LinkFrame(kind: kind, isFromOpener: isOpener, slot: slot, serial: state.serial, length: UInt32(length))
    }

    // MARK: Channel

    public override var isWritable: Bool {
        guard !state.isDead else { return false }
        if state.inFlight < Self.smallBytes { return true }
        let isScarce = link.excessBytes >= LinkWindows.excessBytesMax
        if state.inFlight < (isScarce ? min(state.window, LinkWindows.scarceBytes) : state.window) {
            if link.hasRoom { return true }
            if !exchange(&state.awaitsLink, with: true) { link.wakeWhenDrained(self) }
        }
        state.owesDrained = true
        return false
    }

    public override var backlog: Backlog { Backlog(isBlocked: state.owesDrained) }

    public override func write(_ bytes: Span<UInt8>) {
        guard !state.isDead, !state.isFinished, !bytes.isEmpty else { return }
        if !introduction.isEmpty {
            restart(serial: link.nextSerial())
            link.send(frame(.begin, length: introduction.count), introduction.span)
            introduction.removeAll()
        }
        state.inFlight += bytes.count
        countExcess()
        link.send(frame(.data, length: bytes.count), bytes)
    }

    public override func pauseReading() { state.isPaused = true }

    public override func resumeReading() {
        state.isPaused = false
        report()
    }

    public override func finish() {
        guard !state.isDead, !exchange(&state.isFinished, with: true) else { return }
        link.send(frame(.finish))
    }

    public override func close() { end(with: .close) }

    public override func abort() { end(with: .reset) }

    private func end(with kind: LinkFrame.Kind) {
        guard !state.isDead else { return }
        link.send(frame(kind, length: kind == .reset ? Int(cutCause?.resetCode ?? 0) : 0))
        die()
    }

    private func die() {
        state.isDead = true
        delegate = nil
        countExcess()
        link.remove(self)
    }

    private func report() {
        defer { countExcess() }
        guard state.unreported >= Self.reportBytes, !state.isPaused, !state.isDead else { return }
        link.reported?(self)
        link.send(frame(.window, length: exchange(&state.unreported, with: 0)))
    }

    // MARK: From the link

    func receive(_ bytes: inout MutableSpan<UInt8>) {
        guard !state.peerHasFinished else { return }
        state.unreported += bytes.count
        guard state.unreported <= link.windows.unreadBytesMax else {
            link.send(frame(.reset))
            return fail(.protocolViolation)
        }
        delegate?.channel(self, received: &bytes)
        report()
    }

    func peerTook(_ count: Int) {
        state.inFlight = max(0, state.inFlight - count)
        state.window = min(state.window + count, link.windows.grownBytes)
        link.reported?(self)
        countExcess()
        wake()
    }

    func linkDrained() {
        state.awaitsLink = false
        wake()
    }

    private func wake() {
        guard state.owesDrained, isWritable else { return }
        state.owesDrained = false
        delegate?.channelDrained(self)
    }

    func peerFinished() {
        if !exchange(&state.peerHasFinished, with: true) { delegate?.channelEnded(self) }
    }

    /// A user who wants to go on writing learns that nobody reads. A relay takes `.carrierLost` for an orderly end.
    func peerClosed() {
        peerFinished()
        fail(.carrierLost)
    }

    func fail(_ error: ChannelError, for cause: FailureCause? = nil) {
        guard !state.isDead else { return }
        cutCause = cause
        let user = delegate
        die()
        user?.channelFailed(self, error: error)
    }
}
