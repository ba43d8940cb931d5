// Encodes fields for HPACK (RFC 7541 section 6.2.3), with the static table only.
//
// One connection to a service carries the requests of many clients. A dynamic table would let one client probe the secrets of
// another (section 7.1).
//
// Every literal is "never indexed". A field that came with that mark must keep it (section 7.1.3), and the HTTP/1.1 text between our
// processes can't say which fields had it.

internal import PikoMemory
internal import PikoText

/// Writes fields into a field block.
enum HPACKEncoder {
    /// Places in the static table.
    enum Pseudo: Int { case authority = 1, method = 2, path = 4, scheme = 6, status = 8 }

    private static let neverIndexed: UInt8 = 0x10

    /// The place of each known name in the static table; 0 if it has none.
    private static let indices: [Int] = KnownHeader.allCases.map { known in
        HPACKTable.fixed.firstIndex { "\($0.name)" == "\(known.name)" }.map { $0 + 1 } ?? 0
    }

    static func write(_ name: Pseudo, _ value: Span<UInt8>, into block: inout ByteBuffer) {
        writeInteger(name.rawValue, prefixBits: 4, kind: neverIndexed, into: &block)
        writeString(value, into: &block)
    }

    static func write(status: Int, into block: inout ByteBuffer) {
        if status == 200 { return block.append(0x80 | UInt8(Pseudo.status.rawValue)) }
        let digits: InlineArray<3, UInt8> = [UInt8(0x30 + status / 100), UInt8(0x30 + status / 10 % 10), UInt8(0x30 + status % 10)]
        write(.status, digits.span, into: &block)
    }

    /// Writes a field, with its name in lower case.
    static func write(_ name: Span<UInt8>, _ value: Span<UInt8>, known: KnownHeader = .other, into block: inout ByteBuffer) {
        let index: Int = indices[Int(known.rawValue)]
        writeInteger(index, prefixBits: 4, kind: neverIndexed, into: &block)
        if index == 0 {
            writeInteger(name.count, prefixBits: 7, into: &block)
            for place in name.indices { block.append(ASCII.lowercased(name[place])) }
        }
        writeString(value, into: &block)
    }

    /// Writes field lines that were checked before and end with CRLF.
    static func write(lines: Span<UInt8>, into block: inout ByteBuffer) {
        FieldLine.forEach(in: lines) { write(lines.extracting($0.name), lines.extracting($0.value), known: $0.known, into: &block) }
    }

    private static func writeString(_ text: Span<UInt8>, into block: inout ByteBuffer) {
        writeInteger(text.count, prefixBits: 7, into: &block)
        block.append(text)
    }

    private static func writeInteger(_ number: Int, prefixBits: Int, kind: UInt8 = 0, into block: inout ByteBuffer) {
        let mask: Int = 1 << prefixBits - 1
        block.append(kind | UInt8(min(number, mask)))
        guard number >= mask else { return }
        var rest: Int = number - mask
        while rest >= 0x80 {
            block.append(UInt8(rest & 0x7f) | 0x80)
            rest >>= 7
        }
        block.append(UInt8(rest))
    }
}
