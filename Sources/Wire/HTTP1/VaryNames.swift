// Headers can choose between endpoints that share one URL. A cache that doesn't know this serves one endpoint's page for another.

import PikoMemory

/// Adds those headers to a response's `Vary` (RFC 9110 section 12.5.5).
public struct VaryNames: Sendable {
    public static let endpoint = VaryNames("x-piko-endpoint, x-piko-tenant-id")

    private let names: String
    private let line: [UInt8]

    public init(_ names: String) {
        self.names = names + "\r\n"
        line = Array("Vary: \(self.names)".utf8)
    }

    /// Writes one line with the service's values too, because nginx before 1.23 reads only the last line.
    public func add(to edits: inout ResponseRewrite, of head: borrowing Head, _ bytes: Span<UInt8>) {
        var merged: [UInt8] = []
        var replaced: [Int] = []
        for field in head.fields where equalsIgnoringCase(bytes, field.name, "vary") {
            if field.isConnectionNamed || edits.droppedFields.contains(field.name.lowerBound) { continue }
            // No cache reuses such a response.
            if equalsIgnoringCase(bytes, field.value, "*") { return }
            replaced.append(field.name.lowerBound)
            if !field.value.isEmpty { merged += [UInt8](copying: bytes.extracting(field.value)) + Array(", ".utf8) }
        }
        if !replaced.isEmpty { edits.droppedFields = (edits.droppedFields + replaced).sorted() }
        // Sharing the constant saves an allocation.
        let added = merged.isEmpty ? line : Array("Vary: ".utf8) + merged + Array(names.utf8)
        if edits.fields.isEmpty { edits.fields = added } else { edits.fields += added }
    }
}
