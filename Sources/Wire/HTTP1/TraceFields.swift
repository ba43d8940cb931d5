// The headers that Piko generates for a request that lacks them.

/// A set of those headers.
public struct TraceFields: OptionSet, Sendable {
    public let rawValue: UInt8

    public static let parent = TraceFields(rawValue: 1)
    public static let requestID = TraceFields(rawValue: 2)

    public init(rawValue: UInt8) { self.rawValue = rawValue }

    /// `names`: as `FieldEdits.name` returns them.
    public init(among names: [[UInt8]]) {
        self = []
        if names.contains(FieldEdits.name("traceparent")) { insert(.parent) }
        if names.contains(FieldEdits.name("x-request-id")) { insert(.requestID) }
    }
}
