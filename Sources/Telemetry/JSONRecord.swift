// Flat JSON objects, as helpers and stored files use them.

import PikoMemory

extension JSONValue {
    package init(record members: KeyValuePairs<String, JSONValue>) { self = .object(members.map { JSONMember($0.key, $0.value) }) }

    /// The compact text, which has no line feed.
    package var line: [UInt8] {
        var text = ByteBuffer()
        write(into: &text)
        return [UInt8](copying: text.span)
    }

    /// A member's text; empty if it has none.
    package func text(of name: String) -> String { self[name]?.string ?? "" }

    /// A member's number, limited so that sums of such numbers can't overflow; 0 if it has none.
    package func number(of name: String) -> Int64 { min(max(self[name]?.integer ?? 0, 0), 1 << 40) }
}
