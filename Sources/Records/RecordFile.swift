// The file of records: a header, then a frame for each write. A frame counts whole or not at all. See docs/dev/records.md.

/// The contents of a file, and the bytes that make one.
public struct RecordFile: Sendable {
    /// A later version wrote the file, so it must stay as it is.
    public struct UnknownVersion: Error, CustomStringConvertible {
        public var description: String { "the records have a format that this version cannot read; upgrade Piko" }
    }

    /// The file's name in `server.state_dir`.
    public static let name = "records"
    public static let bytesMax = 1 << 30

    private static let title = Array("piko records 1\n".utf8)
    private static let headerBytes = title.count + 32
    /// Bounds the search for intact frames.
    private static let badFramesMax = 1_000

    public private(set) var map = RecordMap()
    /// Whether a confirmed write may be missing. A write that a crash has cut off was never confirmed, and is no damage.
    public private(set) var isDamaged = false
    /// Whether a node wrote the file after it had lost records. An empty frame says so.
    public private(set) var isSubstitute = false
    /// Begins each frame, so that the frames behind a damaged one can be found. It is random, so that no value can imitate a frame.
    public private(set) var marker: UInt64 = 0
    /// Where the next frame belongs.
    public private(set) var size = 0

    public var isWhole: Bool { !isDamaged && !isSubstitute }

    /// Reads everything that is intact. `kinds` selects records.
    public init(reading bytes: [UInt8], kinds: Set<RecordKind>? = nil) throws(UnknownVersion) {
        let confirmed = readHeader(bytes)
        if confirmed == nil, bytes.starts(with: Self.title.dropLast(2)), bytes.count >= Self.title.count,
            (UInt8(ascii: "2")...UInt8(ascii: "9")).contains(bytes[Self.title.count - 2])
        {
            throw UnknownVersion()
        }
        isDamaged = confirmed.map { $0 > bytes.count } ?? true
        size = Self.headerBytes
        var badFrames = 0
        while size < bytes.count, badFrames < Self.badFramesMax {
            var reader = RecordReader(bytes, at: size)
            if let (found, records) = try? Self.readFrame(&reader) {
                if confirmed == nil { marker = found } else if found != marker { isDamaged = true }
                if records.isEmpty { isSubstitute = true }
                map.insert(records.filter { kinds?.contains($0.key.kind) ?? true })
                size = reader.offset
                continue
            }
            if let confirmed, size >= confirmed { break }
            isDamaged = true
            badFrames += 1
            size = nextMarker(in: bytes, after: size)
        }
    }

    /// Returns the confirmed size, or nil if the header is damaged.
    private mutating func readHeader(_ bytes: [UInt8]) -> Int? {
        var reader = RecordReader(bytes, at: Self.title.count)
        guard let found = try? reader.number() else { return nil }
        marker = found
        guard let confirmed = try? Int(exactly: reader.number()), let clock = try? reader.clock(),
            bytes.starts(with: Self.header(marker: marker, confirmed: confirmed, clock: clock))
        else { return nil }
        map.witness(clock)
        return confirmed
    }

    private static func readFrame(_ reader: inout RecordReader) throws(MalformedRecords) -> (marker: UInt64, [Record]) {
        let (marker, hash) = (try reader.number(), try reader.number())
        let body = try reader.blob(max: bytesMax)
        guard RecordWriter(bytes: body).hash == hash else { throw .invalid }
        var records = RecordReader(body)
        return (marker, try records.records())
    }

    private func nextMarker(in bytes: [UInt8], after offset: Int) -> Int {
        var window: UInt64 = 0
        for index in offset + 1..<bytes.count {
            window = window >> 8 | UInt64(bytes[index]) << 56
            if window == marker, index - 7 > offset { return index - 7 }
        }
        return bytes.count
    }

    /// The file's first bytes. `confirmed`: how much of the file is known to be on disk.
    public static func header(marker: UInt64, confirmed: Int, clock: UInt64) -> [UInt8] {
        var writer = RecordWriter(bytes: title)
        for number in [marker, UInt64(confirmed), clock] { writer.number(number) }
        writer.number(writer.hash)
        return writer.bytes
    }

    public static func frame(_ records: [Record], marker: UInt64) -> [UInt8] {
        var (head, body) = (RecordWriter(), RecordWriter())
        body.records(records)
        head.number(marker)
        head.number(body.hash)
        head.count(body.bytes.count)
        return head.bytes + body.bytes
    }

    /// A whole file. Each record has its own frame, so that damage costs little. `marker`: a random number.
    public static func bytes(of map: RecordMap, marker: UInt64, isSubstitute: Bool = false) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: headerBytes)
        bytes.reserveCapacity(headerBytes + map.bytes)
        if isSubstitute { bytes += frame([], marker: marker) }
        for record in map.all { bytes += frame([record], marker: marker) }
        bytes.replaceSubrange(..<headerBytes, with: header(marker: marker, confirmed: bytes.count, clock: map.clock))
        return bytes
    }
}
