// `forwarded_for: visitor`: the service gets one client address, the one that the server judged. No I/O.

internal import PikoBase
internal import PikoTunnels
internal import PikoWire

/// Finds a request's visitor, and names it to the service.
enum VisitorAddress {
    /// Nodes without a cluster key make no statement about each other's requests. The first node's peer then counts.
    static func find(_ head: Head, _ bytes: Span<UInt8>, _ keys: VisitorKeys) -> IPAddress? {
        VisitorStatement(head, bytes, keys)?.address ?? peerOfServer(head, bytes)
    }

    /// The last address in X-Forwarded-For, which the server has written.
    static func peerOfServer(_ head: Head, _ bytes: Span<UInt8>) -> IPAddress? {
        var isServer = true
        return head.client(bytes, peer: IPAddress(ipv4: 0)) { _ in exchange(&isServer, with: false) }
    }

    /// Many proxies pass on a visitor's own Forwarded and X-Real-IP, and some frameworks prefer those to X-Forwarded-For.
    static func edits(naming visitor: IPAddress, _ head: Head, besides others: FieldEdits?) -> FieldEdits {
        var edits = others ?? FieldEdits()
        let replaced = head.fields.filter { $0.known == .xForwardedFor || $0.known == .xRealIP || $0.known == .forwarded }
        edits.dropped = Set(edits.dropped + replaced.map { $0.name.lowerBound }).sorted()
        edits.added += "X-Forwarded-For: \(visitor.description)\r\n".utf8
        edits.added += "X-Real-IP: \(visitor.description)\r\n".utf8
        return edits
    }
}
