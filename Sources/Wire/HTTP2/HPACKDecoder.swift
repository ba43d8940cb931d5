// Decodes HPACK field blocks (RFC 7541 sections 5 and 6).
//
// A list that is too large is decoded to its end without being stored: the table must stay in step with the peer's, so that the
// connection's other requests go on.

internal import PikoBase
internal import PikoMemory

/// The fields of one header or trailer section.
struct FieldList: ~Copyable {
    var bytes: ByteBuffer = ByteBuffer()
    var fields: [(name: Range<Int>, value: Range<Int>)] = []
    /// Whether fields are missing because the list is beyond the limit.
    var isTooLarge: Bool = false
}

/// The decoder of one connection.
struct HPACKDecoder: ~Copyable {
    /// A list of this many times the limit ends the connection.
    private static let excessMax: Int = 4

    private var table: HPACKTable = HPACKTable()

    /// Replaces the contents of `list`. `sizeMax` counts as SETTINGS_MAX_HEADER_LIST_SIZE does.
    mutating func decode(_ block: Span<UInt8>, sizeMax: Int, into list: inout FieldList) throws(HTTP2Fault) {
        list.bytes.removeAll()
        list.fields.removeAll(keepingCapacity: true)
        list.isTooLarge = false
        var (offset, size): (Int, Int) = (0, 0)
        while offset < block.count {
            if block[offset] & 0xe0 == 0x20 {
                guard size == 0 else { throw HTTP2Fault(.compressionError, "table size update after a field") }
                try table.resize(Self.integer(block, &offset, prefixBits: 5))
                continue
            }
            let start: Int = list.bytes.count
            let valueStart: Int = try start + decodeField(block, &offset, into: &list.bytes)
            size += list.bytes.count - start + HPACKTable.fieldOverhead
            if size <= sizeMax {
                list.fields.append((start..<valueStart, valueStart..<list.bytes.count))
                continue
            }
            guard size <= max(sizeMax, 65_536) * Self.excessMax else { throw .beyond(.headerList, "header list far too large") }
            list.isTooLarge = true
            list.bytes.truncate(to: start)
        }
    }

    /// Appends a name and its value. Returns the length of the name.
    private mutating func decodeField(_ block: Span<UInt8>, _ offset: inout Int, into output: inout ByteBuffer) throws(HTTP2Fault) -> Int {
        if block[offset] & 0x80 != 0 { return try table.append(Self.integer(block, &offset, prefixBits: 7), withValue: true, to: &output) }
        let isStored: Bool = block[offset] & 0x40 != 0
        let index: Int = try Self.integer(block, &offset, prefixBits: isStored ? 6 : 4)
        let start: Int = output.count
        if index == 0 { try Self.string(block, &offset, into: &output) } else { _ = try table.append(index, withValue: false, to: &output) }
        let nameLength: Int = output.count - start
        try Self.string(block, &offset, into: &output)
        if isStored { table.insert(output.span.extracting(start..<output.count), nameLength: nameLength) }
        return nameLength
    }

    private static var truncated: HTTP2Fault { HTTP2Fault(.compressionError, "field block ends inside a field") }

    @inline(__always)
    private static func integer(_ block: Span<UInt8>, _ offset: inout Int, prefixBits: Int) throws(HTTP2Fault) -> Int {
        guard offset < block.count else { throw truncated }
        let mask: Int = 1 << prefixBits - 1
        var number: Int = Int(block[offset]) & mask
        offset += 1
        if number < mask { return number }
        for shift in stride(from: 0, through: 28, by: 7) {
            guard offset < block.count else { throw truncated }
            let byte: UInt8 = block[offset]
            offset += 1
            number += Int(byte & 0x7f) << shift
            if byte < 0x80 { return number }
        }
        throw HTTP2Fault(.compressionError, "number too large")
    }

    private static func string(_ block: Span<UInt8>, _ offset: inout Int, into output: inout ByteBuffer) throws(HTTP2Fault) {
        let first: Int = offset
        let length: Int = try integer(block, &offset, prefixBits: 7)
        guard length <= block.count - offset else { throw truncated }
        let text: Span<UInt8> = block.extracting(offset..<offset + length)
        if block[first] & 0x80 == 0 { output.append(text) } else { try HuffmanCode.shared.decode(text, into: &output) }
        offset += length
    }
}
