// An HTTP head as editable text. Bytes map to characters as in Latin-1, so every head survives a round trip unchanged.

internal import PikoTelemetry

/// One header line.
struct HeaderLine: Equatable {
    static let mask: String = "***"

    var name: String
    var value: String

    init(_ name: String, _ value: String) {
        self.name = name
        self.value = value
    }

    /// Parses "Name: value".
    init?(_ line: ArraySlice<UInt8>) {
        guard let colon: Int = line.firstIndex(of: UInt8(ascii: ":")) else { return nil }
        self.init(String(latin1: line[..<colon]), String(latin1: line[(colon + 1)...].drop { $0 == 0x20 || $0 == 0x09 }))
    }

    var key: String { name.lowercased() }

    /// The line with a credential replaced by the mask. Signatures stay, because people debug them here.
    var masked: HeaderLine {
        let bytes = Array(name.utf8)
        return HeaderContent(name: bytes.span) == .credential ? HeaderLine(name, Self.mask) : self
    }

    static func parse(lines bytes: ArraySlice<UInt8>) -> [HeaderLine] { bytes.split(whereSeparator: isLineEnd).compactMap(HeaderLine.init) }

    static func isLineEnd(_ byte: UInt8) -> Bool { byte == 0x0d || byte == 0x0a }
}

/// A start line and its headers.
struct MessageText {
    /// Always three: method, target and version, or version, status and reason.
    var words: [String]
    var headers: [HeaderLine]

    /// `skipsHeaders`: only the start line is needed.
    init(_ head: [UInt8], skipsHeaders: Bool = false) {
        let line: ArraySlice<UInt8> = head.drop(while: HeaderLine.isLineEnd).prefix { !HeaderLine.isLineEnd($0) }
        words = line.split(separator: 0x20, maxSplits: 2).map(String.init(latin1:))
        while words.count < 3 { words.append("") }
        headers = skipsHeaders ? [] : HeaderLine.parse(lines: head[line.endIndex...])
    }

    /// The first value of the header with this lower-case name.
    subscript(key: String) -> String? { headers.first { $0.key == key }?.value }

    /// Replaces the header in its place, or appends it. An empty value removes it.
    mutating func set(_ header: HeaderLine) {
        let place: Int? = headers.firstIndex { $0.key == header.key }
        headers.removeAll { $0.key == header.key }
        if !header.value.isEmpty { headers.insert(header, at: place ?? headers.count) }
    }

    var lines: [String] { [words.joined(separator: " ")] + headers.map { "\($0.name): \($0.value)" } }
    var bytes: [UInt8] { (lines + [""]).flatMap { $0.latin1 + [0x0d, 0x0a] } }
}

extension String {
    init(latin1 bytes: ArraySlice<UInt8>) {
        let isASCII: Bool = bytes.allSatisfy { $0 < 0x80 }
        self = isASCII ? String(decoding: bytes, as: UTF8.self) : String(decoding: bytes.map { UInt16($0) }, as: UTF16.self)
    }

    /// One byte for each character. Characters beyond Latin-1 become UTF-8.
    var latin1: [UInt8] { unicodeScalars.allSatisfy { $0.value < 256 } ? unicodeScalars.map { UInt8($0.value) } : Array(utf8) }
}
