// The frames in which a stream carries datagrams (docs/dev/protocol-udp.md). Pure.
//
//     0  kind      1  zero      2  length of the payload, 2 bytes      4  value, 8 bytes      12  payload

import PikoMemory

/// A frame's header.
package struct Frame: Equatable {
    package enum Kind: UInt8, CaseIterable {
        /// The first frame to the agent, with the lane's secret. No HTTP request starts with this byte.
        case open = 0
        /// The first frame from the agent, with its number.
        case greeting
        /// The value of these two is a flow.
        case datagram, close
        /// The bytes of all `datagram` and `close` frames received so far.
        case acknowledge
        /// The agent asks for a new stream.
        case leave
        /// The sender's last frame.
        case end
    }

    package static var headerBytes: Int { 12 }
    package static var payloadBytesMax: Int { 65_507 }
    /// The payload of `open` and `greeting`.
    static let magic = Array("piko-udp/1".utf8)

    /// Nil for a kind of a later version.
    package let kind: Kind?
    package let value: UInt64
    /// With the header.
    package let size: Int

    /// Reads a whole header. Returns nil if it is invalid.
    init?(_ bytes: Span<UInt8>, at start: Int) {
        let length = Int(bytes[start + 2]) << 8 | Int(bytes[start + 3])
        guard bytes[start + 1] == 0, length <= Self.payloadBytesMax else { return nil }
        (kind, value, size) = (Kind(rawValue: bytes[start]), bytes.word(at: start + 4), Self.headerBytes + length)
    }

    static func header(_ kind: Kind, _ value: UInt64, length: Int) -> [12 of UInt8] {
        var header = [12 of UInt8](repeating: 0)
        header[0] = kind.rawValue
        header[2] = UInt8(length >> 8)
        header[3] = UInt8(truncatingIfNeeded: length)
        for index in 0..<8 { header[4 + index] = UInt8(truncatingIfNeeded: value >> (56 - 8 * index)) }
        return header
    }

    static func write(_ kind: Kind, _ value: UInt64, _ payload: Span<UInt8>, into buffer: inout ByteBuffer) {
        let header = header(kind, value, length: payload.count)
        buffer.append(header.span)
        buffer.append(payload)
    }
}

/// Splits a stream into frames. It copies only a frame that arrives in pieces.
package struct FrameReader: ~Copyable {
    private var partial = ByteBuffer()

    package init() {}

    /// Calls `body` for each frame that is complete now. Returns false at an invalid header; the stream is then of no more use.
    package mutating func read(_ bytes: Span<UInt8>, _ body: (Frame, Span<UInt8>) -> Void) -> Bool {
        var offset = 0
        if !partial.isEmpty {
            guard fill(to: Frame.headerBytes, from: bytes, &offset) else { return true }
            guard let frame = Frame(partial.span, at: 0) else { return false }
            guard fill(to: frame.size, from: bytes, &offset) else { return true }
            body(frame, partial.span.extracting(Frame.headerBytes..<frame.size))
            partial.removeAll()
        }
        while bytes.count - offset >= Frame.headerBytes {
            guard let frame = Frame(bytes, at: offset) else { return false }
            if bytes.count - offset < frame.size { break }
            body(frame, bytes.extracting(offset + Frame.headerBytes..<offset + frame.size))
            offset += frame.size
        }
        partial.append(bytes.extracting(droppingFirst: offset))
        return true
    }

    private mutating func fill(to size: Int, from bytes: Span<UInt8>, _ offset: inout Int) -> Bool {
        let count = max(0, min(size - partial.count, bytes.count - offset))
        partial.append(bytes.extracting(offset..<offset + count))
        offset += count
        return partial.count >= size
    }
}

extension Span<UInt8> {
    /// Eight bytes, big-endian.
    func word(at start: Int) -> UInt64 {
        var word: UInt64 = 0
        for index in start..<start + 8 { word = word << 8 | UInt64(self[index]) }
        return word
    }
}
