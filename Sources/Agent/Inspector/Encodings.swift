// Shorthands for the encodings in the inspector's API: JSON, Base64 and URL queries.

internal import PikoJSON
internal import PikoMemory
internal import PikoTelemetry

extension JSONValue {
    static func of(_ members: KeyValuePairs<String, JSONValue>) -> JSONValue { .object(members.map { JSONMember($0.key, $0.value) }) }
    static func count(_ number: (some BinaryInteger)?) -> JSONValue { number.map { .integer(Int64(clamping: $0)) } ?? .null }
    static func text(_ text: String?) -> JSONValue { text.map { .string($0) } ?? .null }

    /// The members of both objects.
    func merging(_ more: KeyValuePairs<String, JSONValue>) -> JSONValue {
        guard case .object(let members) = self else { return self }
        return .object(members + more.map { JSONMember($0.key, $0.value) })
    }

    var bytes: [UInt8] {
        var text: ByteBuffer = ByteBuffer()
        write(into: &text)
        return [UInt8](copying: text.span)
    }
}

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
        values.map { "\(encode($0.key))=\(encode($0.value))" }.sorted().joined(separator: "&")
    }

    private static func encode(_ text: String) -> String {
        text.utf8.map { (byte: UInt8) -> String in
            let isPlain: Bool = (0x30...0x39).contains(byte) || (0x61...0x7a).contains(byte | 0x20) || "-._".utf8.contains(byte)
            return isPlain ? String(Unicode.Scalar(byte)) : (byte < 16 ? "%0" : "%") + String(byte, radix: 16)
        }.joined()
    }

    private static func decode(_ text: Substring) -> String {
        var rest: ArraySlice<UInt8> = ArraySlice(text.utf8)
        var bytes: [UInt8] = []
        while let byte: UInt8 = rest.popFirst() {
            if byte == UInt8(ascii: "%"), rest.count >= 2, let value: UInt8 = UInt8(String(latin1: rest.prefix(2)), radix: 16) {
                bytes.append(value)
                rest.removeFirst(2)
            } else {
                bytes.append(byte == UInt8(ascii: "+") ? 0x20 : byte)
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
