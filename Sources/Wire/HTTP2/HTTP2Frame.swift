// The layout of HTTP/2 frames (RFC 9113 sections 4 and 6), and the checks that need no state.

internal import PikoMemory

/// The header of one frame.
struct HTTP2Frame {
    enum Kind: UInt8 { case data, headers, priority, reset, settings, pushPromise, ping, goAway, windowUpdate, continuation }

    struct Flags: OptionSet {
        let rawValue: UInt8
        static let endStream: Flags = Flags(rawValue: 0x1)
        static let ack: Flags = Flags(rawValue: 0x1)
        static let endHeaders: Flags = Flags(rawValue: 0x4)
        static let padded: Flags = Flags(rawValue: 0x8)
        static let priority: Flags = Flags(rawValue: 0x20)
    }

    enum Setting: Int {
        case headerTableSize = 1, enablePush, maxConcurrentStreams, initialWindowSize, maxFrameSize, maxHeaderListSize
        case enableConnectProtocol = 8
    }

    static let headerBytes: Int = 9
    /// The protocol's default. We neither send nor accept larger frames.
    static let payloadBytesMax: Int = 16_384
    /// The largest stream identifier, and the largest window.
    static let numberMax: Int = 0x7fff_ffff

    /// Nil for an unknown type.
    let kind: Kind?
    let flags: Flags
    let stream: Int
    /// Where the payload lies. It may not have arrived yet.
    let payload: Range<Int>

    /// Reads the nine bytes at `offset`.
    init(_ bytes: Span<UInt8>, at offset: Int) throws(HTTP2Fault) {
        let length: Int = bytes.bigEndian(at: offset, count: 3)
        kind = Kind(rawValue: bytes[offset + 3])
        flags = Flags(rawValue: bytes[offset + 4])
        stream = bytes.bigEndian(at: offset + 5, count: 4) & Self.numberMax
        payload = offset + Self.headerBytes..<offset + Self.headerBytes + length
        guard length <= Self.payloadBytesMax, hasValidLength else { throw HTTP2Fault(.frameSizeError, "frame with a wrong length") }
        guard hasValidStream else { throw .invalid("frame on a wrong stream") }
    }

    private var hasValidLength: Bool {
        switch kind {
        case .priority: payload.count == 5
        case .reset, .windowUpdate: payload.count == 4
        case .settings: flags.contains(.ack) ? payload.isEmpty : payload.count % 6 == 0
        case .ping: payload.count == 8
        case .goAway: payload.count >= 8
        case .data, .headers, .pushPromise, .continuation, nil: true
        }
    }

    private var hasValidStream: Bool {
        switch kind {
        case .data, .headers, .priority, .reset, .pushPromise, .continuation: stream != 0
        case .settings, .ping, .goAway: stream == 0
        case .windowUpdate, nil: true
        }
    }

    /// The payload of DATA or HEADERS without its padding.
    func content(_ bytes: Span<UInt8>) throws(HTTP2Fault) -> Range<Int> {
        guard flags.contains(.padded) else { return payload }
        guard !payload.isEmpty, Int(bytes[payload.lowerBound]) < payload.count else { throw .invalid("more padding than payload") }
        return payload.lowerBound + 1..<payload.upperBound - Int(bytes[payload.lowerBound])
    }

    static func writeHeader(_ kind: Kind, _ flags: Flags = [], stream: Int = 0, length: Int, into output: inout ByteBuffer) {
        func byte(_ number: Int) -> UInt8 { UInt8(truncatingIfNeeded: number) }
        let header: InlineArray<9, UInt8> = [
            byte(length >> 16), byte(length >> 8), byte(length), kind.rawValue, flags.rawValue,
            byte(stream >> 24), byte(stream >> 16), byte(stream >> 8), byte(stream),
        ]
        output.append(header.span)
    }

    /// Writes RST_STREAM or WINDOW_UPDATE, whose payload is one number.
    static func write(_ kind: Kind, stream: Int, number: Int, into output: inout ByteBuffer) {
        writeHeader(kind, stream: stream, length: 4, into: &output)
        output.appendBigEndian(number, count: 4)
    }
}

extension Span<UInt8> {
    func bigEndian(at offset: Int, count: Int) -> Int {
        var number: Int = 0
        for index in offset..<offset + count { number = number << 8 | Int(self[index]) }
        return number
    }
}

extension ByteBuffer {
    mutating func appendBigEndian(_ number: Int, count: Int) {
        for place in (0..<count).reversed() { append(UInt8(truncatingIfNeeded: number >> (8 * place))) }
    }
}
