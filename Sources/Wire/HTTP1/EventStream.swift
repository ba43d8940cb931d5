// Recognizes requests for server-sent events.

internal import PikoMemory

/// The media type `text/event-stream`.
public enum EventStream {
    /// Whether `Accept` lists it. MCP clients list JSON as well.
    public static func isAccepted(by head: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        for field in head.fields where equalsIgnoringCase(bytes, field.name, "accept") {
            var elements = ListElements(field.value)
            while let element = elements.next(bytes) {
                let parameters = firstIndex(of: UInt8(ascii: ";"), in: bytes, range: element)
                let type = CharacterClass.trim(bytes, element.lowerBound..<parameters)
                if equalsIgnoringCase(bytes, type, "text/event-stream") { return true }
            }
        }
        return false
    }
}
