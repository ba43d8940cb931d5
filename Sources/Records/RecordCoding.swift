// The bytes of records, in files and between nodes: see docs/dev/records.md.

internal import PikoBase
internal import PikoCrypto

enum MalformedRecords: ByteReadError {
    case truncated, invalidText, invalid
}

struct RecordWriter {
    var bytes: [UInt8] = []

    /// Little-endian.
    mutating func number(_ value: UInt64, size: Int = 8) {
        var shift = 0
        while shift < size * 8 {
            bytes.append(UInt8(truncatingIfNeeded: value &>> UInt64(shift)))
            shift += 8
        }
    }

    mutating func count(_ value: Int) { number(UInt64(value), size: 4) }

    mutating func numbers(_ values: [UInt64]) {
        count(values.count)
        for value in values { number(value) }
    }

    mutating func text(_ text: String) {
        count(text.utf8.count)
        bytes += text.utf8
    }

    mutating func records(_ records: [Record]) {
        count(records.count)
        for record in records { self.record(record) }
    }

    mutating func record(_ record: Record) {
        text(record.key.kind.text)
        text(record.key.name)
        bytes.append(record.isEnded ? 1 : 0)
        write(record.latest)
        count(record.restrictions.count)
        for restriction in record.restrictions {
            bytes.append(restriction.isLifted ? 1 : 0)
            write(restriction.write)
        }
    }

    private mutating func write(_ write: Record.Write) {
        number(write.stamp.clock)
        text(write.stamp.node)
        number(write.stamp.run)
        number(write.expires)
        bytes.append(write.value == nil ? 0 : 1)
        guard let value = write.value else { return }
        count(value.count)
        bytes += value
    }

    /// The first 64 bits of the bytes' SHA-256.
    var hash: UInt64 { SHA256.hash(bytes)[..<8].reduce(0) { $0 &<< 8 | UInt64($1) } }
}

struct RecordReader {
    private let bytes: [UInt8]
    private var position: ByteReader<MalformedRecords>

    init(_ bytes: [UInt8], at offset: Int = 0) {
        self.bytes = bytes
        position = ByteReader(at: offset)
    }

    var offset: Int { position.offset }
    var rest: [UInt8] { Array(bytes[offset...]) }

    private mutating func take(_ length: Int) throws(MalformedRecords) -> ArraySlice<UInt8> {
        let bytes = bytes
        return bytes[try position.take(length, of: bytes.span)]
    }

    mutating func byte() throws(MalformedRecords) -> UInt8 { UInt8(try number(size: 1)) }

    mutating func number(size: Int = 8) throws(MalformedRecords) -> UInt64 { try take(size).reversed().reduce(0) { $0 &<< 8 | UInt64($1) } }

    mutating func clock() throws(MalformedRecords) -> UInt64 {
        let clock = try number()
        guard clock <= RecordLimits.clockMax else { throw .invalid }
        return clock
    }

    mutating func flag() throws(MalformedRecords) -> Bool {
        let flag = try byte()
        guard flag <= 1 else { throw .invalid }
        return flag == 1
    }

    mutating func count(max: Int) throws(MalformedRecords) -> Int {
        let count = try number(size: 4)
        guard count <= max else { throw .invalid }
        return Int(count)
    }

    mutating func numbers() throws(MalformedRecords) -> [UInt64] {
        var values: [UInt64] = []
        for _ in 0..<(try count(max: bytes.count)) { values.append(try number()) }
        return values
    }

    mutating func text(max: Int) throws(MalformedRecords) -> String {
        let (length, bytes) = (try count(max: max), bytes)
        return try position.text(bytes.span, length: length)
    }

    mutating func blob(max: Int) throws(MalformedRecords) -> [UInt8] {
        let length = try count(max: max)
        return Array(try take(length))
    }

    mutating func records() throws(MalformedRecords) -> [Record] {
        var records: [Record] = []
        for _ in 0..<(try count(max: bytes.count)) { records.append(try record()) }
        return records
    }

    /// Accepts only what a merge can produce, so that equal records have equal bytes.
    private mutating func record() throws(MalformedRecords) -> Record {
        let key = RecordKey(RecordKind(try text(max: RecordLimits.kindBytesMax)), try text(max: RecordLimits.nameBytesMax))
        let isEnded = try flag()
        let latest = try write(max: isEnded ? RecordLimits.noteBytesMax : RecordLimits.valueBytesMax)
        var restrictions: [Record.Restriction] = []
        for _ in 0..<(try count(max: isEnded ? 0 : RecordLimits.restrictionsMax)) {
            let isLifted = try flag()
            restrictions.append(Record.Restriction(write: try write(max: RecordLimits.restrictiveBytesMax), isLifted: isLifted))
        }
        guard key.isValid, restrictions == Record.latest(of: restrictions), restrictions.allSatisfy({ $0.write.stamp <= latest.stamp })
        else { throw .invalid }
        return Record(key: key, latest: latest, isEnded: isEnded, restrictions: restrictions)
    }

    private mutating func write(max: Int) throws(MalformedRecords) -> Record.Write {
        let stamp = RecordStamp(clock: try clock(), node: try text(max: RecordLimits.nodeBytesMax), run: try number())
        let expires = try number()
        return Record.Write(stamp: stamp, value: try flag() ? try blob(max: max) : nil, expires: expires)
    }
}
