// The names of records.

/// A group of records. Each feature declares its own kinds. A node stores and relays kinds that it does not know.
public struct RecordKind: Hashable, Sendable {
    public let text: String

    /// Takes 1 to 32 characters of visible ASCII.
    public init(_ text: String) { self.text = text }
}

/// Identifies a record. Names compare by their bytes.
public struct RecordKey: Hashable, Comparable, Sendable, CustomStringConvertible {
    public let kind: RecordKind
    public let name: String

    public init(_ kind: RecordKind, _ name: String) {
        self.kind = kind
        self.name = name
    }

    public var description: String { "\(kind.text)/\(name)" }

    var isValid: Bool {
        (1...RecordLimits.kindBytesMax).contains(kind.text.utf8.count) && kind.text.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f }
            && name.utf8.count <= RecordLimits.nameBytesMax
    }

    public static func == (left: Self, right: Self) -> Bool { left.kind == right.kind && left.name.utf8.elementsEqual(right.name.utf8) }

    public static func < (left: Self, right: Self) -> Bool {
        left.kind == right.kind ? left.name.utf8.lexicographicallyPrecedes(right.name.utf8) : left.kind.text < right.kind.text
    }
}
