// Shorthands for the encodings in the inspector's API: Base64 and URL queries.

internal import PikoMemory
internal import PikoText

extension [UInt8] {
    init?(base64 text: String) {
        guard let bytes = Base64.standard.decode(text.utf8Span.span) else { return nil }
        self = bytes
    }

    var base64: String { String(decoding: Base64.standard.encode(self), as: UTF8.self) }
}

/// The part of a URL after the question mark.
enum URLQuery {
    static func parse(_ query: Substring) -> [String: String] {
        var values: [String: String] = [:]
        for pair in query.split(separator: "&") {
            let name: Substring = pair.prefix { $0 != "=" }
            values[decode(name)] = decode(pair.dropFirst(name.count + 1))
        }
        return values
    }

    static func text(_ values: [String: String]) -> String {
        PercentText.query(values.sorted { $0.key < $1.key }.map { ($0.key, $0.value) })
    }

    private static func decode(_ text: Substring) -> String {
        String(decoding: PercentText.decodeLeniently(text.utf8.map { $0 == UInt8(ascii: "+") ? 0x20 : $0 }), as: UTF8.self)
    }
}
