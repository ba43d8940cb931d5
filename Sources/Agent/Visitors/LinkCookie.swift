// The cookies of a secret link. The key travels only in Cookie and Set-Cookie, which access logs hide.

internal import PikoMemory
internal import PikoText
internal import PikoWire

/// Reads, sets and removes those cookies.
enum LinkCookie {
    /// Not `__Host-piko-`: a server with a login removes those cookies.
    private static let prefix = "__Host-secret-link-"
    /// The link's page sets this one, and the agent exchanges it for one that scripts can't read.
    static let offer = prefix + "new"

    /// The keys that the request presents, at most two.
    static func keys(_ head: Head, _ bytes: Span<UInt8>, id: String) -> [[UInt8]] {
        let pairs = pairs(head, bytes)
        return [prefix + id + "=", offer + "="].compactMap { name in
            pairs.first { $0.starts(with: name.utf8) }.map { Array($0.dropFirst(name.utf8.count)) }
        }
    }

    /// What a browser keeps in place of the key. It opens only the request's host, because that host's next owner receives it too.
    static func pass(from key: String, _ head: Head, _ bytes: Span<UInt8>) -> String {
        let host = String(decoding: EndpointName.host(from: head, bytes: bytes), as: UTF8.self)
        return Hex.encode(Secret(host, salt: key).code.prefix(16))
    }

    static func fields(id: String, key: String, seconds: UInt64) -> [UInt8] {
        let cookie = "\(prefix)\(id)=\(key); Path=/; Max-Age=\(seconds); Secure; HttpOnly; SameSite=Lax"
        return Array("Set-Cookie: \(cookie)\r\nCache-Control: no-store\r\n".utf8)
    }

    /// Adds the edits that leave the service only its own cookies.
    static func removing(_ head: Head, _ bytes: Span<UInt8>, besides others: FieldEdits?) -> FieldEdits {
        var edits = others ?? FieldEdits()
        let dropped = edits.dropped
        edits.dropped = head.fields.filter { $0.known == .cookie || dropped.contains($0.name.lowerBound) }.map { $0.name.lowerBound }
        let kept = pairs(head, bytes).filter { !$0.isEmpty && !$0.starts(with: prefix.utf8) }
        if !kept.isEmpty { edits.added += Array("Cookie: ".utf8) + Array(kept.joined(separator: "; ".utf8)) + [0x0d, 0x0a] }
        return edits
    }

    private static func pairs(_ head: Head, _ bytes: Span<UInt8>) -> [ArraySlice<UInt8>] {
        var pairs: [ArraySlice<UInt8>] = []
        for field in head.fields where field.known == .cookie {
            pairs += [UInt8](copying: bytes.extracting(field.value)).split(separator: UInt8(ascii: ";")).map { $0.drop { $0 <= 0x20 } }
        }
        return pairs
    }
}
