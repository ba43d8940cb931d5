// What a request for a shared folder means: the file that it names, and the bytes that it asks for. Pure.

internal import PikoText

/// The path of a request.
struct FolderPath: Equatable {
    /// Decoded, and none of them hidden.
    let segments: [String]
    let endsWithSlash: Bool

    /// Public by definition (RFC 8615).
    private static let wellKnown = ".well-known"

    /// Nil if the path is malformed or hidden.
    init?(_ path: [UInt8]) {
        guard let segments = RequestPath.segments(of: path), !Self.isHidden(segments) else { return nil }
        self.segments = segments
        endsWithSlash = path.last == RequestPath.slash
    }

    static func isHidden(_ segments: [String]) -> Bool {
        segments.dropFirst(segments.first == wellKnown ? 1 : 0).contains { $0.utf8.first == UInt8(ascii: ".") }
    }

    /// Whether a single-page application may have a page here. A missing script or image must stay an error.
    func isPage(accept: String?) -> Bool {
        let hasExtension = segments.last?.utf8.contains(UInt8(ascii: ".")) == true
        return segments.first != Self.wellKnown && (!hasExtension || accept?.hasPrefix("text/html") == true)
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
        guard ends.count == 2, ends.joined().utf8.allSatisfy(ASCII.isDigit) else { return }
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
