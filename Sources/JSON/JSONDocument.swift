// Shorthands for code that exchanges small JSON objects.

import PikoMemory

extension JSONValue {
    /// An object with these members in this order. Members without a value are left out.
    public init(fields: KeyValuePairs<String, JSONValue?>) {
        var members: [JSONMember] = []
        members.reserveCapacity(fields.count)
        for case (let name, let value?) in fields { members.append(JSONMember(name, value)) }
        self = .object(members)
    }

    /// Returns nil unless the bytes are a JSON object.
    public init?(document bytes: [UInt8]) {
        guard let value = try? JSONValue.parse(bytes.span), case .object = value else { return nil }
        self = value
    }

    public init(strings: [String]) { self = .array(strings.map { .string($0) }) }

    public init(unsigned number: UInt64) { self = .integer(Int64(clamping: number)) }

    /// Null for nil.
    public static func count(_ number: (some BinaryInteger)?) -> JSONValue { number.map { .integer(Int64(clamping: $0)) } ?? .null }

    /// Null for nil.
    public static func text(_ text: String?) -> JSONValue { text.map { .string($0) } ?? .null }

    /// The value as text on one line.
    public var documentBytes: [UInt8] {
        var text = ByteBuffer()
        write(into: &text)
        return [UInt8](copying: text.span)
    }

    public var documentText: String { String(decoding: documentBytes, as: UTF8.self) }

    /// An object's members. Other values have none.
    public var allMembers: [JSONMember] { if case .object(let members) = self { members } else { [] } }

    /// A member's text; empty if it has none.
    public func text(_ name: String) -> String { self[name]?.string ?? "" }

    /// A member's number, limited so that sums of such numbers can't overflow; 0 if it has none.
    public func number(_ name: String) -> Int64 { min(max(self[name]?.integer ?? 0, 0), 1 << 40) }

    /// The elements of a member that is an array; none if it is missing.
    public func items(_ name: String) -> [JSONValue] { self[name]?.array ?? [] }

    /// The strings in an array.
    public var allStrings: [String] { array?.compactMap(\.string) ?? [] }

    /// The object with these members added or replaced.
    public func updating(_ members: [JSONMember]) -> JSONValue {
        .object(allMembers.filter { old in !members.contains { $0.name == old.name } } + members)
    }

    public func updating(fields: KeyValuePairs<String, JSONValue?>) -> JSONValue { updating(JSONValue(fields: fields).allMembers) }
}
