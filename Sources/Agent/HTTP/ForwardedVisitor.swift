// `forwarded_for: auto`: the service gets the visitor's address at the end of X-Forwarded-For, and in X-Real-IP. No I/O.
//
// Every request passes here, so nothing is parsed or allocated. docs/dev/protocol.md lists the forms of the server's statement.

internal import PikoCrypto
internal import PikoMemory
internal import PikoWire

/// The visitor of one connection's latest request.
struct ForwardedVisitor {
    /// The X-Real-IP line. Empty if the server has named no visitor.
    private(set) var realIPField: [UInt8] = []

    private static let realIPName = Array("X-Real-IP: ".utf8)

    /// Where the visitor's address stands in the head. Nil unless a statement has the key, because a TCP stream's client writes any head.
    static func find(_ head: Head, _ bytes: Span<UInt8>, key: [UInt8]) -> Range<Int>? {
        guard let statement = head.firstValue(of: .xPikoCredential) else { return nil }
        let kind = word(from: statement.lowerBound, in: statement, bytes)
        let keyRange: Range<Int>
        let address: Range<Int>?
        if equals(bytes, kind, "client") {
            keyRange = statement.suffix(key.count)
            address = lastForwarded(head, bytes)
        } else if equals(bytes, kind, "balance") {
            keyRange = statement.suffix(key.count)
            address = word(from: kind.upperBound + 1, in: statement, bytes)
        } else if equals(bytes, kind, "visitor") {
            keyRange = word(from: kind.upperBound + 1, in: statement, bytes)
            address = word(from: keyRange.upperBound + 1, in: statement, bytes)
        } else {
            return nil
        }
        guard SealedBox.isSame(key, bytes.extracting(keyRange)), let address, !address.isEmpty else { return nil }
        return address
    }

    private static func word(from start: Int, in statement: Range<Int>, _ bytes: Span<UInt8>) -> Range<Int> {
        let start = min(start, statement.upperBound)
        return start..<PikoMemory.firstIndex(of: 0x20, in: bytes, range: start..<statement.upperBound)
    }

    /// The server writes one line, with a space after each comma.
    private static func lastForwarded(_ head: Head, _ bytes: Span<UInt8>) -> Range<Int>? {
        guard let list = head.firstValue(of: .xForwardedFor) else { return nil }
        var start = list.upperBound
        while start > list.lowerBound, bytes[start - 1] != 0x20 { start -= 1 }
        return start..<list.upperBound
    }

    /// Whether the previous request had this visitor too. `host`: the address that was appended to its X-Forwarded-For.
    func isKnown(_ address: Span<UInt8>, host: Span<UInt8>) -> Bool {
        guard !realIPField.isEmpty, address.count == host.count else { return false }
        for index in address.indices where address[index] != host[index] { return false }
        return true
    }

    /// Makes `host` and `realIPField` name the address. Both keep their storage.
    mutating func name(_ address: Span<UInt8>, host: inout [UInt8]) {
        host.removeAll(keepingCapacity: true)
        for index in address.indices { host.append(address[index]) }
        realIPField.removeAll(keepingCapacity: true)
        realIPField.reserveCapacity(64)
        realIPField.append(contentsOf: Self.realIPName)
        realIPField.append(contentsOf: host)
        realIPField.append(0x0d)
        realIPField.append(0x0a)
    }

    /// Whether a trusted proxy has named the visitor only in X-Real-IP. The server then knows only that proxy's address.
    static func isOnlyInRealIP(_ head: Head, _ bytes: Span<UInt8>) -> Bool {
        head.contains(.xRealIP) && lastForwarded(head, bytes) == head.firstValue(of: .xForwardedFor)
    }

    /// Leaves out the X-Real-IP that a proxy before the server has passed on.
    static func removingRealIP(_ head: Head, besides others: FieldEdits?) -> FieldEdits {
        var edits = others ?? FieldEdits()
        let replaced = head.fields.filter { $0.known == .xRealIP }
        edits.dropped = Set(edits.dropped + replaced.map { $0.name.lowerBound }).sorted()
        return edits
    }
}
