// The fields that HPACK refers to by index: the static table, then the dynamic one (RFC 7541 sections 2.3 and 4).

internal import PikoBase
internal import PikoMemory

/// The tables of one decoder.
struct HPACKTable: ~Copyable {
    /// The protocol's default, which we never raise.
    static let sizeMax: Int = 4_096
    /// What a field counts beside its name and value.
    static let fieldOverhead: Int = 32

    /// RFC 7541 appendix A.
    static let fixed: [(name: StaticString, value: StaticString)] = [
        (":authority", ""), (":method", "GET"), (":method", "POST"), (":path", "/"), (":path", "/index.html"),
        (":scheme", "http"), (":scheme", "https"), (":status", "200"), (":status", "204"), (":status", "206"),
        (":status", "304"), (":status", "400"), (":status", "404"), (":status", "500"), ("accept-charset", ""),
        ("accept-encoding", "gzip, deflate"), ("accept-language", ""), ("accept-ranges", ""), ("accept", ""),
        ("access-control-allow-origin", ""), ("age", ""), ("allow", ""), ("authorization", ""), ("cache-control", ""),
        ("content-disposition", ""), ("content-encoding", ""), ("content-language", ""), ("content-length", ""),
        ("content-location", ""), ("content-range", ""), ("content-type", ""), ("cookie", ""), ("date", ""), ("etag", ""),
        ("expect", ""), ("expires", ""), ("from", ""), ("host", ""), ("if-match", ""), ("if-modified-since", ""),
        ("if-none-match", ""), ("if-range", ""), ("if-unmodified-since", ""), ("last-modified", ""), ("link", ""),
        ("location", ""), ("max-forwards", ""), ("proxy-authenticate", ""), ("proxy-authorization", ""), ("range", ""),
        ("referer", ""), ("refresh", ""), ("retry-after", ""), ("server", ""), ("set-cookie", ""),
        ("strict-transport-security", ""), ("transfer-encoding", ""), ("user-agent", ""), ("vary", ""), ("via", ""),
        ("www-authenticate", ""),
    ]

    /// Oldest first. Positions count from the first byte that was ever stored.
    private var entries: [(start: Int, valueStart: Int, end: Int)] = []
    private var bytes: ByteBuffer = ByteBuffer()
    private var evictedBytes: Int = 0
    private var capacity: Int = sizeMax

    /// Appends the name of a field, and its value if asked. Returns the length of the name.
    @inline(__always)
    func append(_ index: Int, withValue: Bool, to output: inout ByteBuffer) throws(HTTP2Fault) -> Int {
        let age: Int = index - Self.fixed.count
        guard index > 0, age <= entries.count else { throw HTTP2Fault(.compressionError, "header index outside the table") }
        guard age > 0 else {
            let (name, value): (StaticString, StaticString) = Self.fixed[index - 1]
            output.append(name)
            if withValue { output.append(value) }
            return name.utf8CodeUnitCount
        }
        let (start, valueStart, end): (Int, Int, Int) = entries[entries.count - age]
        output.append(bytes.span.extracting(start - evictedBytes..<(withValue ? end : valueStart) - evictedBytes))
        return valueStart - start
    }

    /// Adds a field, given as its name and value in a row.
    mutating func insert(_ field: Span<UInt8>, nameLength: Int) {
        let size: Int = field.count + Self.fieldOverhead
        evict(downTo: capacity - size)
        guard size <= capacity else { return }
        let start: Int = evictedBytes + bytes.count
        entries.append((start, start + nameLength, start + field.count))
        bytes.append(field)
    }

    mutating func resize(_ size: Int) throws(HTTP2Fault) {
        guard size <= Self.sizeMax else { throw HTTP2Fault(.compressionError, "header table too large", limit: .headerTable) }
        capacity = size
        evict(downTo: size)
    }

    private mutating func evict(downTo size: Int) {
        while !entries.isEmpty, bytes.count + entries.count * Self.fieldOverhead > size {
            let end: Int = entries.removeFirst().end
            bytes.consume(end - evictedBytes)
            evictedBytes = end
        }
    }
}
