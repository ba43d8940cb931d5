// The frames that arrive on an HTTP/2 connection (RFC 9113 sections 5 and 6): bytes and the time go in, events come out.
//
// A thrown fault ends the connection. A fault of one stream resets that stream and draws on the same budget as the peer's own resets.

public import PikoBase
internal import PikoMemory

/// What a frame means to the owner of a session.
public enum HTTP2Event: Equatable, Sendable {
    /// The peer's first SETTINGS: it speaks HTTP/2.
    case ready
    /// A header or trailer section. `IncomingMessage.receiveFields` reads it. `isNew`: it opens the stream.
    case fields(slot: Int, isNew: Bool, isEnd: Bool)
    /// Content, at this place in the bytes of the call.
    case data(slot: Int, Range<Int>, isEnd: Bool)
    /// The stream is closed. Its slot stays taken.
    case reset(slot: Int, HTTP2ErrorCode)
    /// Streams that wait for a window may try again.
    case windowOpened
}

/// The receiving side's state.
struct HTTP2Receiver: ~Copyable {
    enum Stage { case preface, settings, frames }

    var stage: Stage
    /// When the preface or field block began that is not whole yet.
    var incompleteSince: Instant?
    var decoder: HPACKDecoder = HPACKDecoder()
    /// The HEADERS frame whose field block goes on, and the block so far.
    var opening: HTTP2Frame?
    var block: ByteBuffer = ByteBuffer()
    var continuations: Int = 0
    var emptyFrames: Int = 0
    var answers: Int = 0
    var resets: HTTP2Budget = .resets
    var controlFrames: HTTP2Budget = .controlFrames
    /// Bytes of the connection's window that the peer has not been given back yet.
    var received: Int = 0
    var isWithheld: Bool = false
    /// The highest stream that the peer left out.
    var lastSkipped: Int = 0
    /// Slots of requests that the peer's GOAWAY has refused, and that are not reported yet.
    var refused: [Int] = []
}

extension HTTP2Session {
    /// When the preface or field block began that is not whole yet.
    public var incompleteSince: Instant? { receiver.incompleteSince }

    /// Whether the client has yet to send its preface and first SETTINGS.
    public var awaitsClientPreface: Bool { role == .server && receiver.stage != .frames }

    /// Whether the last field section was beyond the limit.
    public var fieldsAreTooLarge: Bool { list.isTooLarge }

    /// Reads whole frames from `offset` on, up to the next event. After nil, call again with the rest and more bytes.
    public func next(_ bytes: Span<UInt8>, at offset: inout Int, now: Instant) throws(HTTP2Fault) -> HTTP2Event? {
        if receiver.stage == .preface {
            let end: Int = offset + Self.preface.utf8CodeUnitCount
            let isRight: Bool =
                end <= bytes.count ? equals(bytes, offset..<end, Self.preface) : offset == bytes.count || bytes[offset] == UInt8(ascii: "P")
            guard isRight else { throw .invalid("wrong connection preface") }
            guard end <= bytes.count else { return nil }
            offset = end
            receiver.stage = .settings
        }
        while true {
            if let slot = receiver.refused.popLast() { return close(slot, .refusedStream) }
            guard bytes.count - offset >= HTTP2Frame.headerBytes else { return nil }
            let frame: HTTP2Frame = try HTTP2Frame(bytes, at: offset)
            guard frame.payload.upperBound <= bytes.count else {
                if frame.kind == .headers, receiver.incompleteSince == nil { receiver.incompleteSince = now }
                return nil
            }
            offset = frame.payload.upperBound
            if let event = try receive(frame, bytes, now) { return event }
        }
    }

    /// Resets a stream whose message is malformed. Its slot stays taken.
    public func reject(_ slot: Int, _ fault: HTTP2Fault, now: Instant) throws(HTTP2Fault) {
        try reject(id: streams[slot].id, fault, now)
        _ = close(slot, fault.code)
    }

    private func receive(_ frame: HTTP2Frame, _ bytes: Span<UInt8>, _ now: Instant) throws(HTTP2Fault) -> HTTP2Event? {
        if receiver.stage == .settings, frame.kind != .settings || frame.flags.contains(.ack) { throw .invalid("SETTINGS must come first") }
        guard receiver.opening?.stream == (frame.kind == .continuation ? frame.stream : nil) else {
            throw .invalid("frames of a field block must follow each other")
        }
        if frame.kind != .data, frame.kind != .headers, frame.kind != .continuation { try drawControlFrame(now) }
        switch frame.kind {
        case .data: return try receiveData(frame, bytes, now)
        case .headers, .continuation: return try receiveFragment(frame, bytes, now)
        case .reset: return try receiveReset(frame, bytes, now)
        case .settings where frame.flags.contains(.ack): streamLimit.settingsAcknowledged()
        case .settings: return try receiveSettings(frame, bytes)
        case .windowUpdate: return try receiveWindow(frame, bytes, now)
        case .priority: try checkPriority(frame, bytes, at: frame.payload.lowerBound)
        case .ping: try receivePing(frame, bytes)
        case .goAway: receiveGoAway(last: bytes.bigEndian(at: frame.payload.lowerBound, count: 4) & HTTP2Frame.numberMax)
        case .pushPromise: throw .invalid("push is not enabled")
        case nil: break
        }
        return nil
    }

    // MARK: Messages

    private func receiveFragment(_ frame: HTTP2Frame, _ bytes: Span<UInt8>, _ now: Instant) throws(HTTP2Fault) -> HTTP2Event? {
        var fragment: Range<Int> = frame.kind == .headers ? try frame.content(bytes) : frame.payload
        if frame.kind == .headers, frame.flags.contains(.priority) {
            guard fragment.count >= 5 else { throw HTTP2Fault(.frameSizeError, "HEADERS too short for its priority") }
            try checkPriority(frame, bytes, at: fragment.lowerBound)
            fragment = fragment.dropFirst(5)
        }
        receiver.continuations = frame.kind == .headers ? 0 : receiver.continuations + 1
        guard receiver.continuations <= limits.continuationsMax else { throw .beyond(.continuations, "too many CONTINUATION frames") }
        try noteFrame(isEmpty: fragment.isEmpty && !frame.flags.contains(.endHeaders))
        let opening: HTTP2Frame = receiver.opening ?? frame
        receiver.block.append(bytes.extracting(fragment))
        guard frame.flags.contains(.endHeaders) else {
            receiver.opening = opening
            receiver.incompleteSince = receiver.incompleteSince ?? now
            return nil
        }
        try receiver.decodeBlock(sizeMax: limits.headerListBytesMax, into: &list)
        return try receiveFields(id: opening.stream, isEnd: opening.flags.contains(.endStream), now)
    }

    private func receiveFields(id: Int, isEnd: Bool, _ now: Instant) throws(HTTP2Fault) -> HTTP2Event? {
        if role == .server, id > lastOpened, id % 2 == 1 { return try accept(id: id, isEnd: isEnd, now) }
        guard let slot = try slot(of: id) else {
            try drawControlFrame(now)
            if id <= lastReset { return nil }
            throw HTTP2Fault(id <= receiver.lastSkipped ? .protocolError : .streamClosed, "HEADERS on a closed stream")
        }
        guard streams[slot].isReceiving else { return try fail(slot, HTTP2Fault(.streamClosed, "HEADERS after END_STREAM"), now) }
        streams[slot].isReceiving = !isEnd
        return .fields(slot: slot, isNew: false, isEnd: isEnd)
    }

    private func accept(id: Int, isEnd: Bool, _ now: Instant) throws(HTTP2Fault) -> HTTP2Event? {
        if id > lastOpened + 2 { receiver.lastSkipped = id - 2 }
        lastOpened = id
        guard phase != .closing else {
            // Our GOAWAY has told the client that this stream is not processed.
            lastReset = id
            try drawControlFrame(now)
            return nil
        }
        guard streamLimit.admits(beside: streamCount, open: { streams.count { $0.isSending || $0.isReceiving } }) else {
            try reject(id: id, HTTP2Fault(.refusedStream, "too many streams", limit: .streams), now)
            return nil
        }
        let size: Int = list.bytes.count + list.fields.count * HPACKTable.fieldOverhead
        guard headBytes + size <= limits.headBytesMax else {
            try reject(id: id, HTTP2Fault(.refusedStream, "the headers of all open streams are too large", limit: .headerList), now)
            return nil
        }
        lastAccepted = id
        let slot: Int = takeSlot(id: id)
        streams[slot].isReceiving = !isEnd
        streams[slot].headBytes = size
        headBytes += size
        if list.isTooLarge {
            faulted(.beyond(.headerList, "header list too large"))
            try queueAnswer()
            drawReset(now)
        }
        return .fields(slot: slot, isNew: true, isEnd: isEnd)
    }

    private func receiveData(_ frame: HTTP2Frame, _ bytes: Span<UInt8>, _ now: Instant) throws(HTTP2Fault) -> HTTP2Event? {
        let content: Range<Int> = try frame.content(bytes)
        let isEnd: Bool = frame.flags.contains(.endStream)
        try noteFrame(isEmpty: content.isEmpty && !isEnd)
        receiver.received += frame.payload.count
        guard receiver.received <= HTTP2Limits.connectionWindow + connectionGrowth else {
            throw HTTP2Fault(.flowControlError, "DATA beyond the connection's window", limit: .window)
        }
        if receiver.received >= HTTP2Limits.connectionWindow / 4, !receiver.isWithheld { try queueAnswer() }
        returnConnectionWindow()
        guard let slot = try slot(of: frame.stream) else {
            try drawControlFrame(now)
            if frame.stream > lastReset { try reject(id: frame.stream, HTTP2Fault(.streamClosed, "DATA on a closed stream"), now) }
            return nil
        }
        guard streams[slot].isReceiving else { return try fail(slot, HTTP2Fault(.streamClosed, "DATA after END_STREAM"), now) }
        streams[slot].receiveWindow -= frame.payload.count
        guard streams[slot].receiveWindow >= 0 else {
            return try fail(slot, HTTP2Fault(.flowControlError, "DATA beyond the window", limit: .window), now)
        }
        streams[slot].isReceiving = !isEnd
        streams[slot].heldBytes += frame.payload.count
        heldBytes += frame.payload.count
        consumed(slot, count: frame.payload.count - content.count, keepsUp: false)
        return .data(slot: slot, content, isEnd: isEnd)
    }

    // MARK: Control

    private func receiveReset(_ frame: HTTP2Frame, _ bytes: Span<UInt8>, _ now: Instant) throws(HTTP2Fault) -> HTTP2Event? {
        guard let slot = try slot(of: frame.stream) else { return nil }
        drawReset(now)
        return close(slot, HTTP2ErrorCode(rawValue: UInt32(bytes.bigEndian(at: frame.payload.lowerBound, count: 4))) ?? .internalError)
    }

    private func receiveSettings(_ frame: HTTP2Frame, _ bytes: Span<UInt8>) throws(HTTP2Fault) -> HTTP2Event {
        guard frame.payload.count / 6 <= HTTP2Limits.settingsMax else { throw .beyond(.settings, "too many entries in SETTINGS") }
        var window: Int = peerStreamWindow
        for offset in stride(from: frame.payload.lowerBound, to: frame.payload.upperBound, by: 6) {
            let value: Int = bytes.bigEndian(at: offset + 2, count: 4)
            switch HTTP2Frame.Setting(rawValue: bytes.bigEndian(at: offset, count: 2)) {
            case .headerTableSize: if value < HPACKTable.sizeMax { owesTableSize = true }
            case .enablePush: if value > 1 { throw .invalid("wrong SETTINGS_ENABLE_PUSH") }
            case .maxConcurrentStreams: peerStreamsMax = value
            case .initialWindowSize: window = try Self.checkWindow(value)
            case .maxFrameSize:
                if value < HTTP2Frame.payloadBytesMax || value >= 1 << 24 { throw .invalid("wrong SETTINGS_MAX_FRAME_SIZE") }
            case .maxHeaderListSize, .enableConnectProtocol, nil: break
            }
        }
        for slot in streams.indices where streams[slot].isSending {
            streams[slot].sendWindow = try Self.checkWindow(streams[slot].sendWindow + window - peerStreamWindow)
        }
        peerStreamWindow = window
        try queueAnswer()
        HTTP2Frame.writeHeader(.settings, .ack, length: 0, into: &output)
        guard receiver.stage == .settings else { return .windowOpened }
        receiver.stage = .frames
        receiver.incompleteSince = nil
        return .ready
    }

    private func receiveWindow(_ frame: HTTP2Frame, _ bytes: Span<UInt8>, _ now: Instant) throws(HTTP2Fault) -> HTTP2Event? {
        let increment: Int = bytes.bigEndian(at: frame.payload.lowerBound, count: 4) & HTTP2Frame.numberMax
        func raised(_ window: Int) throws(HTTP2Fault) -> Int {
            guard increment > 0 else { throw .invalid("WINDOW_UPDATE of 0") }
            return try Self.checkWindow(window + increment)
        }
        if frame.stream == 0 {
            sendWindow = try raised(sendWindow)
        } else if let slot = try slot(of: frame.stream) {
            do { streams[slot].sendWindow = try raised(streams[slot].sendWindow) } catch { return try fail(slot, error, now) }
        }
        return .windowOpened
    }

    private static func checkWindow(_ window: Int) throws(HTTP2Fault) -> Int {
        guard window <= HTTP2Frame.numberMax else { throw HTTP2Fault(.flowControlError, "window too large") }
        return window
    }

    private func receivePing(_ frame: HTTP2Frame, _ bytes: Span<UInt8>) throws(HTTP2Fault) {
        if frame.flags.contains(.ack) {
            if phase == .announced, equals(bytes, frame.payload, Self.goAwayPing) { confirmGoAway() }
            return
        }
        try queueAnswer()
        HTTP2Frame.writeHeader(.ping, .ack, length: 8, into: &output)
        output.append(bytes.extracting(frame.payload))
    }

    private func receiveGoAway(last: Int) {
        confirmGoAway()
        if role == .client { receiver.refused = streams.indices.filter { streams[$0].isReceiving && streams[$0].id > last } }
    }

    /// We ignore priorities, as RFC 9113 section 5.3.2 allows.
    private func checkPriority(_ frame: HTTP2Frame, _ bytes: Span<UInt8>, at offset: Int) throws(HTTP2Fault) {
        if bytes.bigEndian(at: offset, count: 4) & HTTP2Frame.numberMax == frame.stream { throw .invalid("stream depends on itself") }
    }

    // MARK: Streams and budgets

    /// The slot of an open stream; nil if the stream is closed.
    private func slot(of id: Int) throws(HTTP2Fault) -> Int? {
        guard id <= lastOpened, id % 2 == 1 else { throw .invalid("frame on a stream that was never opened") }
        return streams.firstIndex { $0.id == id && ($0.isSending || $0.isReceiving) }
    }

    private func close(_ slot: Int, _ code: HTTP2ErrorCode) -> HTTP2Event {
        streams[slot].isSending = false
        streams[slot].isReceiving = false
        return .reset(slot: slot, code)
    }

    private func fail(_ slot: Int, _ fault: HTTP2Fault, _ now: Instant) throws(HTTP2Fault) -> HTTP2Event {
        try reject(slot, fault, now: now)
        return .reset(slot: slot, fault.code)
    }

    private func reject(id: Int, _ fault: HTTP2Fault, _ now: Instant) throws(HTTP2Fault) {
        faulted(fault)
        try queueAnswer()
        writeReset(id, fault.code)
        drawReset(now)
    }

    /// Beyond the budget, running streams still end: the connection may be a load balancer's, with innocent clients on it.
    private func drawReset(_ now: Instant) {
        guard role == .server, !receiver.resets.draw(at: now), phase != .closing else { return }
        let fault: HTTP2Fault = .beyond(.resets, "too many resets")
        faulted(fault)
        confirmGoAway(fault)
    }

    private func drawControlFrame(_ now: Instant) throws(HTTP2Fault) {
        guard role == .client || receiver.controlFrames.draw(at: now) else { throw .beyond(.controlFrames, "too many control frames") }
    }

    private func noteFrame(isEmpty: Bool) throws(HTTP2Fault) {
        receiver.emptyFrames = isEmpty && role == .server ? receiver.emptyFrames + 1 : 0
        guard receiver.emptyFrames <= HTTP2Limits.emptyFramesMax else { throw .beyond(.emptyFrames, "too many empty frames") }
    }

    private func queueAnswer() throws(HTTP2Fault) {
        receiver.answers += isCongested ? 1 : 0
        guard receiver.answers <= HTTP2Limits.answersMax else { throw .beyond(.answers, "too many unread answers") }
    }
}

extension HTTP2Receiver {
    fileprivate mutating func decodeBlock(sizeMax: Int, into list: inout FieldList) throws(HTTP2Fault) {
        var whole: ByteBuffer = ByteBuffer()
        swap(&whole, &block)
        try decoder.decode(whole.span, sizeMax: sizeMax, into: &list)
        block = whole
        block.removeAll()
        opening = nil
        incompleteSince = nil
    }
}
