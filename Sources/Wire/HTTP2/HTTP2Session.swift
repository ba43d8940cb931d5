// One HTTP/2 connection, in either role, without I/O: its streams and windows, and the frames that we send. Frames that arrive are
// handled in HTTP2Session+Receiving.swift.
//
// A stream is known by its slot. The slot stays taken after the stream has closed, until its user calls `release`. So a stream
// counts against the limit for as long as it causes work, however early the peer resets it.
//
//     open ──goAway──► announced ──PING answered, or confirmGoAway──► closing (no new streams)
//       └──────────── the peer's GOAWAY, too many resets ───────────────▲

public import PikoBase
public import PikoMemory

/// The state of one HTTP/2 connection.
public final class HTTP2Session {
    public enum Role: Sendable { case client, server }
    public enum Phase: Sendable { case open, announced, closing }

    struct Stream {
        /// 0 while the slot is free, and for a request that has not sent its head yet.
        var id: Int = 0
        var isSending: Bool = false
        var isReceiving: Bool = false
        var sendWindow: Int = 0
        /// What the peer may still send.
        var receiveWindow: Int = HTTP2Limits.streamWindow
        /// Bytes that were passed on and that the peer has not been given back yet.
        var consumed: Int = 0
        var growth: Int = 0
        /// The size of the request's header list, and the content that was not passed on yet.
        var headBytes: Int = 0
        var heldBytes: Int = 0
        var isQuiet: Bool = false
    }

    static let preface: StaticString = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
    static let goAwayPing: StaticString = "draining"

    public let role: Role
    let limits: HTTP2Limits
    /// Frames for the peer. The owner sends and removes them.
    public var output: ByteBuffer = ByteBuffer()
    /// Set by the owner while the peer doesn't read what was sent.
    public var isCongested: Bool = false { didSet { if !isCongested { receiver.answers = 0 } } }
    /// Told of every fault that the connection survives.
    public var faulted: (HTTP2Fault) -> Void = { _ in }
    /// Gives this many random bytes, for the keys of WebSocket handshakes.
    public var random: (Int) -> [UInt8] = { [UInt8](repeating: 0, count: $0) }
    public internal(set) var phase: Phase = .open

    var receiver: HTTP2Receiver
    /// The field section of the last `.fields` event.
    var list: FieldList = FieldList()
    #if !DEBUG
    @safe @exclusivity(unchecked)
    #endif
    var streams: [Stream] = []
    var streamLimit: HTTP2StreamLimit
    private var freeSlots: [Int] = []
    /// The highest stream that was opened, the highest that we accepted, and the highest that we reset.
    var lastOpened: Int = 0
    var lastAccepted: Int = 0
    var lastReset: Int = 0
    var sendWindow: Int = HTTP2Limits.streamWindow
    var peerStreamWindow: Int = HTTP2Limits.streamWindow
    var peerStreamsMax: Int = .max
    /// Whether the next field block must say that our table is empty, because the peer has lowered its limit.
    var owesTableSize: Bool = false
    /// What the windows of the streams have grown by, and the connection's with them.
    private(set) var growth: Int = 0
    private(set) var connectionGrowth: Int = 0
    /// The sums over all streams.
    var headBytes: Int = 0
    var heldBytes: Int = 0
    private var block: ByteBuffer = ByteBuffer()

    /// Starts a connection: `output` holds our preface.
    public init(role: Role, limits: HTTP2Limits, now: Instant) {
        self.role = role
        self.limits = limits
        streamLimit = HTTP2StreamLimit(limits)
        receiver = HTTP2Receiver(stage: role == .server ? .preface : .settings, incompleteSince: now)
        if role == .client { output.append(Self.preface) }
        var settings: [(HTTP2Frame.Setting, Int)] =
            role == .server ? [(.maxConcurrentStreams, limits.streamsMax), (.enableConnectProtocol, 1)] : [(.enablePush, 0)]
        settings.append((.maxHeaderListSize, limits.headerListBytesMax))
        // Some clients assume a larger window unless it is named, and others fail if it ever shrinks.
        settings.append((.initialWindowSize, limits.firstWindow))
        writeSettings(settings)
        HTTP2Frame.write(.windowUpdate, stream: 0, number: HTTP2Limits.connectionWindow - HTTP2Limits.streamWindow, into: &output)
    }

    private func writeSettings(_ settings: [(HTTP2Frame.Setting, Int)]) {
        HTTP2Frame.writeHeader(.settings, length: settings.count * 6, into: &output)
        for (setting, value) in settings {
            output.appendBigEndian(setting.rawValue, count: 2)
            output.appendBigEndian(value, count: 4)
        }
    }

    /// Whether the bytes begin with the preface's first line, at which an HTTP/1.1 parser stops, and no field follows it.
    public static func isPrefaceStart(_ bytes: Span<UInt8>) -> Bool {
        let line: StaticString = "PRI * HTTP/2.0\r\n"
        let end: Int = min(bytes.count, line.utf8CodeUnitCount)
        return equals(bytes, 0..<end, line) && (end == bytes.count || bytes[end] == 0x0d)
    }

    // MARK: Streams

    /// Slots that are taken.
    public var streamCount: Int { streams.count - freeSlots.count }

    /// Whether the stream's send window is closed while the connection's is open.
    public func lacksOnlyStreamWindow(_ slot: Int) -> Bool { streams[slot].sendWindow <= 0 && sendWindow > 0 }

    /// Whether the peer has not ended its side of the stream yet.
    public func isReceiving(_ slot: Int) -> Bool { streams[slot].isReceiving }

    /// Says whether a client's stream is quiet, so that it makes room for another one.
    public func setQuiet(_ slot: Int, _ isQuiet: Bool) {
        if exchange(&streams[slot].isQuiet, with: isQuiet) != isQuiet { streamLimit.quiet += isQuiet ? 1 : -1 }
    }

    /// Tells the client if its limit on streams has changed. Call it before `output` is sent.
    public func announceSettings() {
        guard role == .server, phase == .open else { return }
        if streamLimit.adjust() { writeSettings([(.maxConcurrentStreams, streamLimit.announced)]) }
        // A client that obeys the limit queues its next request in silence, so this is the only sign.
        if streamLimit.becameFull(with: streamCount) {
            faulted(.beyond(.streams, "the connection is full, so its next request must wait; see proxy.http2.max_streams"))
        }
    }

    /// Takes a slot for a request of ours; nil if this connection can't carry another one.
    public func open() -> Int? {
        if lastOpened > HTTP2Frame.numberMax - 2 * limits.streamsMax - 2 { confirmGoAway() }
        guard phase == .open, streamCount < min(limits.streamsMax, peerStreamsMax) else { return nil }
        return takeSlot(id: 0)
    }

    func takeSlot(id: Int) -> Int {
        var stream = Stream(id: id, isSending: true, isReceiving: true, sendWindow: peerStreamWindow)
        stream.receiveWindow = limits.firstWindow
        guard let slot = freeSlots.popLast() else {
            streams.append(stream)
            return streams.count - 1
        }
        streams[slot] = stream
        return slot
    }

    /// Frees the slot. A stream that is still open is reset with `code`.
    public func release(_ slot: Int, _ code: HTTP2ErrorCode) {
        let stream: Stream = streams[slot]
        if stream.id != 0, stream.isSending || stream.isReceiving { writeReset(stream.id, code) }
        growth -= stream.growth
        setQuiet(slot, false)
        headBytes -= stream.headBytes
        heldBytes -= stream.heldBytes
        streams[slot] = Stream()
        freeSlots.append(slot)
        returnConnectionWindow()
    }

    func writeReset(_ id: Int, _ code: HTTP2ErrorCode) {
        lastReset = max(lastReset, id)
        HTTP2Frame.write(.reset, stream: id, number: Int(code.rawValue), into: &output)
    }

    /// The user has passed on `count` bytes of the stream. `keepsUp`: it could take more, so the window may grow.
    public func consumed(_ slot: Int, count: Int, keepsUp: Bool) {
        streams[slot].heldBytes -= count
        heldBytes -= count
        returnConnectionWindow()
        guard count > 0, streams[slot].isReceiving else { return }
        streams[slot].consumed += count
        let window: Int = limits.firstWindow + streams[slot].growth
        guard streams[slot].consumed >= window / 4 else { return }
        let extra: Int = keepsUp ? min(window, growthLeft(for: slot)) : 0
        openWindow(slot, returning: exchange(&streams[slot].consumed, with: 0), growingBy: extra)
    }

    /// Opens a new stream's window for a body of this length, so that a far client waits only one round trip.
    public func expectBody(_ slot: Int, length: UInt64) {
        guard streams[slot].isReceiving else { return }
        let missing: Int = Int(clamping: length) - limits.firstWindow
        let extra: Int = min(missing, growthLeft(for: slot))
        if extra > 0 { openWindow(slot, returning: 0, growingBy: extra) }
    }

    /// Half of what is left, so that later streams can grow too.
    private func growthLeft(for slot: Int) -> Int { max(0, (limits.growthBytesMax - growth - streams[slot].growth / 2) / 2) }

    private func openWindow(_ slot: Int, returning consumed: Int, growingBy extra: Int) {
        growth += extra
        streams[slot].growth += extra
        streams[slot].receiveWindow += consumed + extra
        HTTP2Frame.write(.windowUpdate, stream: streams[slot].id, number: consumed + extra, into: &output)
        guard growth > connectionGrowth else { return }
        HTTP2Frame.write(.windowUpdate, stream: 0, number: growth - connectionGrowth, into: &output)
        connectionGrowth = growth
    }

    /// Gives the connection's window back without waiting for the streams' users, so that a stalled stream holds up no other.
    /// It is withheld only while the streams together hold too much.
    func returnConnectionWindow() {
        guard receiver.received >= HTTP2Limits.connectionWindow / 4 else { return }
        guard heldBytes <= limits.heldBytesMax + growth else {
            if !exchange(&receiver.isWithheld, with: true) { faulted(.beyond(.window, "too many uploads wait for their services")) }
            return
        }
        HTTP2Frame.write(.windowUpdate, stream: 0, number: receiver.received, into: &output)
        receiver.received = 0
        receiver.isWithheld = false
    }

    // MARK: Sending

    /// Sends the field section that `encode` writes.
    func sendFields(_ slot: Int, isEnd: Bool, _ encode: (inout ByteBuffer) -> Void) {
        guard streams[slot].isSending else { return }
        if streams[slot].id == 0 {
            lastOpened += lastOpened == 0 ? 1 : 2
            streams[slot].id = lastOpened
        }
        block.removeAll()
        if owesTableSize { block.append(0x20) }
        owesTableSize = false
        encode(&block)
        var offset: Int = 0
        repeat {
            let end: Int = min(block.count, offset + HTTP2Frame.payloadBytesMax)
            var flags: HTTP2Frame.Flags = end == block.count ? .endHeaders : []
            if offset == 0, isEnd { flags.insert(.endStream) }
            HTTP2Frame.writeHeader(
                offset == 0 ? .headers : .continuation, flags, stream: streams[slot].id, length: end - offset, into: &output)
            output.append(block.span.extracting(offset..<end))
            offset = end
        } while offset < block.count
        sent(slot, isEnd: isEnd)
    }

    /// Sends as much as the windows allow and returns the count. The stream ends if `isEnd` and all bytes went out.
    func sendData(_ slot: Int, _ bytes: Span<UInt8>, isEnd: Bool) -> Int {
        guard streams[slot].isSending else { return bytes.count }
        let count: Int = isCongested ? 0 : max(0, min(bytes.count, sendWindow, streams[slot].sendWindow))
        guard count > 0 || bytes.isEmpty && isEnd else { return 0 }
        var offset: Int = 0
        repeat {
            let end: Int = min(count, offset + HTTP2Frame.payloadBytesMax)
            let isLast: Bool = isEnd && end == bytes.count
            HTTP2Frame.writeHeader(.data, isLast ? .endStream : [], stream: streams[slot].id, length: end - offset, into: &output)
            output.append(bytes.extracting(offset..<end))
            sent(slot, isEnd: isLast)
            offset = end
        } while offset < count
        sendWindow -= count
        streams[slot].sendWindow -= count
        return count
    }

    private func sent(_ slot: Int, isEnd: Bool) {
        if isEnd { streams[slot].isSending = false }
        // Peers answer a frame with window updates, and gRPC clients with a PING.
        receiver.controlFrames.refund(16)
    }

    /// Sends a PING whose answer means nothing to us.
    public func ping() {
        HTTP2Frame.writeHeader(.ping, length: 8, into: &output)
        output.append("finished")
    }

    // MARK: Closing

    /// Starts a graceful end. Requests that are on their way are still served (RFC 9113 section 6.8).
    public func goAway() {
        guard role == .server else { return confirmGoAway() }
        guard phase == .open else { return }
        phase = .announced
        writeGoAway(last: HTTP2Frame.numberMax, nil)
        HTTP2Frame.writeHeader(.ping, length: 8, into: &output)
        output.append(Self.goAwayPing)
    }

    /// Takes no new streams from now on, and tells the peer the `fault` if there is one.
    public func confirmGoAway(_ fault: HTTP2Fault? = nil) {
        // Some services drop their running streams when a client says GOAWAY.
        if fault != nil || role == .server && phase != .closing { writeGoAway(last: lastAccepted, fault) }
        phase = .closing
    }

    private func writeGoAway(last: Int, _ fault: HTTP2Fault?) {
        let reason: StaticString = fault?.reason ?? ""
        HTTP2Frame.writeHeader(.goAway, length: 8 + reason.utf8CodeUnitCount, into: &output)
        output.appendBigEndian(last, count: 4)
        output.appendBigEndian(Int(fault?.code.rawValue ?? 0), count: 4)
        output.append(reason)
    }

    /// Frees the buffers of an idle connection.
    public func releaseBuffers() {
        output.releaseIfEmpty()
        receiver.block.releaseIfEmpty()
        block = ByteBuffer()
        list = FieldList()
    }
}
