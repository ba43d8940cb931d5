// Changes that an endpoint's rules make to the fields of a request.

import PikoText

/// Fields to leave out, and fields to add.
public struct FieldEdits: Sendable {
    /// The offsets of the fields' names in the head, in ascending order.
    public var dropped: [Int] = []
    /// Whole field lines.
    public var added: [UInt8] = []
    /// More lines, which name the visitor. They are kept apart so that all requests of a session can share them.
    public var identity: [UInt8] = []
    /// The headers that a rule sets or removes. No hop generates them.
    public var ruledTrace: TraceFields = []

    public init() {}

    /// Whether the field has one of the names, as a service might read it: CGI and its heirs treat all punctuation alike.
    /// `names`: in lower case, with hyphens.
    public static func isNamed(_ field: HeaderField, _ bytes: Span<UInt8>, anyOf names: [[UInt8]]) -> Bool {
        for name in names where isNamed(field, bytes, name) { return true }
        return false
    }

    private static func isNamed(_ field: HeaderField, _ bytes: Span<UInt8>, _ name: [UInt8]) -> Bool {
        guard field.name.count == name.count else { return false }
        for index in name.indices where folded(bytes[field.name.lowerBound + index]) != name[index] { return false }
        return true
    }

    /// The form of a name that `isNamed` takes.
    public static func name(_ text: some StringProtocol) -> [UInt8] { text.utf8.map(folded) }

    static func name(bytes: Span<UInt8>) -> [UInt8] { bytes.indices.map { folded(bytes[$0]) } }

    private static func folded(_ byte: UInt8) -> UInt8 {
        ASCII.isAlphanumeric(byte) ? ASCII.lowercased(byte) : 0x2d
    }
}
