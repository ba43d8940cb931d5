// One direction of a body: how much of it is still to come, and how it reaches whoever gets it. A request's body and a response's are
// carried by the same code.
//
// What came with the head goes through here. Once that is so, the rest of a long body between two sockets is left to a pump of the core,
// and we hear of it again when it is whole, or broke. While a body is pumped `rest` stands still; what was taken meanwhile is what the
// source's counter grew by.

internal import PikoBase
internal import PikoMemory
internal import PikoReactor
internal import PikoWire

/// A body on its way.
struct BodyFlow: ~Copyable {
    /// What is still to come of it.
    enum Rest {
        case length(UInt64)
        case chunked
        case untilClose
        case done

        init(_ framing: BodyFraming) {
            switch framing {
            case .none, .tunnel: self = .done
            case .length(let length): self = length == 0 ? .done : .length(length)
            case .chunked: self = .chunked
            case .untilClose: self = .untilClose
            }
        }
    }

    /// Keeps the large decoder out of the exchanges that don't need one.
    private final class Chunks {
        var decoder: ChunkedDecoder

        init(isTolerant: Bool) { decoder = ChunkedDecoder(isTolerant: isTolerant) }
    }

    var rest = Rest.done
    /// Whether its data goes out in chunks of ours.
    var sendsChunks = false
    /// Set for a chunked body.
    private let chunks: Chunks?
    /// While a pump carries the rest, what its source's pumps had taken before; nil: no pump does.
    private var pumpedBefore: UInt64?
    private var tap: ExchangeTap?
    private var side = ExchangeTap.Side.request

    /// Data of at least this many bytes is written where it lies; less is gathered in the scratch with its frame, so that many
    /// small chunks make one write.
    private static let gatherLimit = 4_096

    /// `isTolerant`: chunks of services, which are not judged as strictly as those of clients.
    init(_ framing: BodyFraming = .none, isTolerant: Bool = false, sendsChunks: Bool = true) {
        rest = Rest(framing)
        chunks = if case .chunked = framing { Chunks(isTolerant: isTolerant) } else { nil }
        self.sendsChunks = sendsChunks
    }

    /// Shows the body's data to the tap.
    mutating func attach(_ tap: ExchangeTap?, as side: ExchangeTap.Side) {
        self.tap = tap
        self.side = side
    }

    mutating func drop(trailers filter: TrailerFilter) { chunks?.decoder.filter = filter }

    /// Starts the same body again.
    mutating func rewind(_ framing: BodyFraming) {
        (rest, pumpedBefore) = (Rest(framing), nil)
        chunks?.decoder.reset()
    }

    var isDone: Bool { if case .done = rest { true } else { false } }

    /// The bytes that are still to come, where that is known.
    var left: UInt64? { if case .length(let left) = rest { left } else { nil } }

    // MARK: Through here

    /// Whether the head should stay in the scratch, so that `carry` writes it together with the `count` bytes that came behind it.
    func joinsHead(_ count: Int) -> Bool { left != nil && count > 0 && count <= Self.gatherLimit }

    /// Passes on what of `bytes` belongs to the body: how many of them, and how much data was in them.
    mutating func carry(
        _ bytes: Span<UInt8>, to target: Channel, scratch: inout ByteBuffer
    ) throws(HTTPError) -> (used: Int, data: Int) {
        switch rest {
        case .length(let left):
            let used = Int(min(left, UInt64(bytes.count)))
            if scratch.isEmpty {
                target.write(bytes.extracting(0..<used))
            } else {
                scratch.append(bytes.extracting(0..<used))
                target.write(scratch.span)
                scratch.removeAll()
            }
            tap?.take(bytes.extracting(0..<used), of: side)
            take(UInt64(used), of: left)
            return (used, used)
        case .chunked: return try rechunk(bytes, to: target, scratch: &scratch)
        case .untilClose:
            tap?.take(bytes, of: side)
            if sendsChunks {
                defer { scratch.removeAll() }
                Self.writeChunk(bytes, scratch: &scratch, to: target)
                target.write(scratch.span)
            } else {
                target.write(bytes)
            }
            return (bytes.count, bytes.count)
        case .done: return (0, 0)
        }
    }

    /// Drops what of `bytes` belongs to the body; how many of them.
    mutating func drop(_ bytes: Span<UInt8>) throws(HTTPError) -> Int {
        switch rest {
        case .length(let left):
            let used = min(left, UInt64(bytes.count))
            tap?.take(bytes.extracting(0..<Int(used)), of: side)
            take(used, of: left)
            return Int(used)
        case .chunked:
            guard let chunks else { preconditionFailure("a chunked body has a decoder") }
            var offset = 0
            while true {
                switch try chunks.decoder.next(bytes, at: &offset) {
                case .needMore: return offset
                case .data(let range): tap?.take(bytes.extracting(range), of: side)
                case .end:
                    tap?.end(trailers: chunks.decoder.trailers.span, of: side)
                    rest = .done
                    return offset
                }
            }
        case .done, .untilClose: return 0
        }
    }

    private mutating func take(_ count: UInt64, of left: UInt64) { rest = left == count ? .done : .length(left - count) }

    /// Writes one chunk of `data`, behind what the scratch holds already.
    private static func writeChunk(_ data: Span<UInt8>, scratch: inout ByteBuffer, to channel: Channel) {
        ChunkedEncoder.writeHeader(size: data.count, into: &scratch)
        if data.count < gatherLimit {
            scratch.append(data)
        } else {
            channel.write(scratch.span)
            scratch.removeAll()
            channel.write(data)
        }
        scratch.append("\r\n")
        if scratch.count > 32_768 {
            channel.write(scratch.span)
            scratch.removeAll()
        }
    }

    /// Decodes chunks and writes their data, in chunks of ours or bare.
    private mutating func rechunk(
        _ bytes: Span<UInt8>, to target: Channel, scratch: inout ByteBuffer
    ) throws(HTTPError) -> (used: Int, data: Int) {
        guard let chunks else { preconditionFailure("a chunked body has a decoder") }
        var offset = 0
        var data = 0
        defer { scratch.removeAll() }
        while true {
            switch try chunks.decoder.next(bytes, at: &offset) {
            case .needMore:
                if !scratch.isEmpty { target.write(scratch.span) }
                return (offset, data)
            case .data(let range):
                try tap?.admit(chunkBytes: range.count, of: side)
                data += range.count
                tap?.take(bytes.extracting(range), of: side)
                if sendsChunks {
                    Self.writeChunk(bytes.extracting(range), scratch: &scratch, to: target)
                } else {
                    target.write(bytes.extracting(range))
                }
            case .end:
                tap?.end(trailers: chunks.decoder.trailers.span, of: side)
                if sendsChunks { ChunkedEncoder.writeEnd(trailers: chunks.decoder.trailers.span, into: &scratch) }
                if !scratch.isEmpty { target.write(scratch.span) }
                rest = .done
                return (offset, data)
            }
        }
    }

    // MARK: By a pump

    var isPumped: Bool { pumpedBefore != nil }

    /// Whether the rest is worth a pump.
    func isLong(_ bytesMin: UInt64) -> Bool {
        switch rest {
        case .length(let left): left >= bytesMin && tap?.wantsMore(of: side) != true
        case .untilClose: !sendsChunks && tap?.wantsMore(of: side) != true
        case .chunked, .done: false
        }
    }

    /// Leaves the rest to a pump; false when there can't be one.
    mutating func beginPump(from source: Stream, to target: Stream) -> Bool {
        let before = source.pumpedBytes
        guard source.pump(to: target, length: left ?? .max) else { return false }
        pumpedBefore = before
        return true
    }

    /// What the pump has taken so far; 0 without one.
    func pumped(from source: Channel) -> UInt64 {
        guard let before = pumpedBefore, let source = source as? Stream else { return 0 }
        return source.pumpedBytes &- before
    }

    /// The pump is over, or stopped: what it took, which is no more to come.
    mutating func endPump(from source: Channel) -> UInt64 {
        let taken = pumped(from: source)
        pumpedBefore = nil
        guard let left else { return taken }
        take(min(left, taken), of: left)
        return min(left, taken)
    }

    /// The pump carried the rest, whole.
    mutating func pumpFinished() -> UInt64 {
        pumpedBefore = nil
        defer { rest = .done }
        return left ?? 0
    }
}
