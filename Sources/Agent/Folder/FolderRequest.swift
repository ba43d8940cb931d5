// What a request for a shared folder means: the file that it names, and the bytes that it asks for. Pure.

/// The path of a request.
struct FolderPath: Equatable {
    /// Decoded, and none of them hidden.
    let segments: [String]
    let endsWithSlash: Bool

    /// Nil if the path is malformed, or has a segment that starts with a dot. That includes "." and "..".
    init?(_ path: [UInt8]) {
        guard path.first == Self.slash else { return nil }
        var segments: [String] = []
        for part in path.split(separator: Self.slash) {
            guard let bytes = Self.decoded(part), !bytes.contains(Self.slash), !bytes.contains(0),
                let name = String(validating: bytes, as: UTF8.self), !Self.isHidden(name)
            else { return nil }
            segments.append(name)
        }
        self.segments = segments
        endsWithSlash = path.last == Self.slash
    }

    private static let slash = UInt8(ascii: "/")

    static func isHidden(_ name: String) -> Bool { name.utf8.first == UInt8(ascii: ".") }

    /// A name as one segment of a URL.
    static func encoded(_ name: String) -> String {
        name.utf8.map { byte in
            let character = Character(Unicode.Scalar(byte))
            if character.isASCII, character.isLetter || character.isNumber || "-._~".contains(character) { return String(character) }
            return (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }

    private static func decoded(_ part: ArraySlice<UInt8>) -> [UInt8]? {
        var (rest, bytes) = (part, [UInt8]())
        func digit() -> Int? { rest.popFirst().flatMap { Character(Unicode.Scalar($0)).hexDigitValue } }
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(byte)
                continue
            }
            guard let high = digit(), let low = digit() else { return nil }
            bytes.append(UInt8(high * 16 + low))
        }
        return bytes
    }
}

/// The meaning of a Range header (RFC 9110 section 14).
enum ByteRange: Equatable {
    case whole
    case part(Range<UInt64>)
    case unsatisfiable

    /// A header that is malformed or names several ranges is ignored, as the RFC permits.
    init(_ header: String?, size: UInt64) {
        self = .whole
        guard let header, header.lowercased().hasPrefix("bytes=") else { return }
        let ends = header.dropFirst("bytes=".count).split(separator: "-", omittingEmptySubsequences: false)
        guard ends.count == 2, ends.joined().utf8.allSatisfy({ (0x30...0x39).contains($0) }) else { return }
        let numbers: [UInt64?] = ends.map { $0.isEmpty ? nil : UInt64($0) ?? .max }
        switch (numbers[0], numbers[1]) {
        case (nil, nil): break
        case (nil, let count?): if count == 0 { self = .unsatisfiable } else if size > 0 { self = .part(size - min(count, size)..<size) }
        case (let first?, let last):
            guard first <= last ?? .max else { return }
            self = first < size ? .part(first..<min(last ?? .max, size - 1) + 1) : .unsatisfiable
        }
    }
}

/// The media types of common files.
enum MediaType {
    private static let table = """
        text/html html htm,text/css css,text/javascript js mjs,text/plain txt md log yaml yml toml,text/csv csv,text/vtt vtt,\
        application/json json map,application/manifest+json webmanifest,application/xml xml,application/wasm wasm,application/pdf pdf,\
        application/zip zip,application/gzip gz tgz,image/png png,image/jpeg jpg jpeg,image/gif gif,image/webp webp,image/avif avif,\
        image/svg+xml svg,image/x-icon ico,font/woff woff,font/woff2 woff2,font/ttf ttf,font/otf otf,audio/mpeg mp3,audio/ogg ogg opus,\
        audio/wav wav,audio/flac flac,audio/mp4 m4a,video/mp4 mp4 m4v,video/webm webm,video/quicktime mov
        """

    private static let types: [Substring: Substring] = Dictionary(
        table.split(separator: ",").map { $0.split(separator: " ") }.flatMap { row in row.dropFirst().map { ($0, row[0]) } }
    ) { first, _ in first }

    static func of(_ name: String) -> String {
        guard let dot = name.lastIndex(of: "."), let type = types[name[dot...].dropFirst().lowercased()[...]] else {
            return "application/octet-stream"
        }
        return type.hasPrefix("text/") ? type + "; charset=utf-8" : String(type)
    }
}
