// Which trailers are left out besides those that HTTP forbids. Some servers merge trailers into the headers, so a name that a client
// can't send as a header must not pass as a trailer either.

import PikoMemory

/// What one body's trailers lose.
public struct TrailerFilter: Sendable {
    /// As `FieldEdits.name` returns them. Nil: every trailer.
    private let names: [[UInt8]]?

    public static let all = TrailerFilter(names: nil)

    public init(names: [[UInt8]]? = []) { self.names = names }

    private static let reservedPrefixes = ["x-piko-", "x-forwarded-"].map(FieldEdits.name)
    /// Piko checks a request's ID and trace, and replaces them if they are not valid.
    private static let reservedNames = ["x-real-ip", "x-request-id", "traceparent", "tracestate"].map(FieldEdits.name)

    /// `isOfService`: a service's response, whose trailers no service takes for Piko's word.
    func drops(_ field: Span<UInt8>, isOfService: Bool) -> Bool {
        guard let names else { return true }
        if isOfService, names.isEmpty { return false }
        let name = FieldEdits.name(bytes: field)
        if names.contains(name) { return true }
        return !isOfService && (Self.reservedNames.contains(name) || Self.reservedPrefixes.contains { name.starts(with: $0) })
    }
}
