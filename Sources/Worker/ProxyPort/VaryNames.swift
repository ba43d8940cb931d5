// Request headers can choose between responses that share one URL. A cache that doesn't know this serves one for another.

import PikoMemory
import PikoWire

/// Adds those headers to a response's `Vary` (RFC 9110 section 12.5.5).
struct VaryNames: Sendable {
    static let endpoint = VaryNames("x-piko-endpoint, x-piko-tenant-id")

    private let names: String
    private let line: [UInt8]

    init(_ names: String) {
        self.names = names + "\r\n"
        line = Array("Vary: \(self.names)".utf8)
    }

    /// Writes one line with the service's values and our earlier ones too, because nginx before 1.23 reads only the last line.
    func add(to edits: inout ResponseRewrite, of head: borrowing Head, _ bytes: Span<UInt8>) {
        var merged: [UInt8] = []
        var replaced: [Int] = []
        for field in head.fields where field.known == .other && equalsIgnoringCase(bytes, field.name, "vary") {
            if field.isConnectionNamed || edits.droppedFields.contains(field.name.lowerBound) { continue }
            // No cache reuses such a response.
            if equalsIgnoringCase(bytes, field.value, "*") { return }
            replaced.append(field.name.lowerBound)
            if !field.value.isEmpty { merged += [UInt8](copying: bytes.extracting(field.value)) + Array(", ".utf8) }
        }
        if !replaced.isEmpty { edits.droppedFields = (edits.droppedFields + replaced).sorted() }
        if let earlier = Self.takeLine(from: &edits.fields) { merged += earlier + Array(", ".utf8) }
        // Sharing the constant saves an allocation.
        let added = merged.isEmpty ? line : Array("Vary: ".utf8) + merged + Array(names.utf8)
        if edits.fields.isEmpty { edits.fields = added } else { edits.fields += added }
    }

    /// Removes a `Vary` line from field lines, and returns its value.
    private static func takeLine(from lines: inout [UInt8]) -> [UInt8]? {
        var start = 0
        while start < lines.count {
            let end = min(firstIndex(of: 0x0a, in: lines.span, range: start..<lines.count) + 1, lines.count)
            if equalsIgnoringCase(lines.span, (start..<end).prefix(6), "vary: ") {
                defer { lines.removeSubrange(start..<end) }
                return Array(lines[start..<end].dropFirst(6).dropLast(2))
            }
            start = end
        }
        return nil
    }
}
