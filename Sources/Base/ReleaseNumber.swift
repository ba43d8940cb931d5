// Servers work with the release before and after them. This number says which releases those are.

/// Counts releases. All versions that differ only in their last part have the same number.
public struct ReleaseNumber: Comparable, Sendable {
    public let value: Int

    /// For a release that is too old to state its number.
    public static let oldest = ReleaseNumber(0)
    public static let own = ReleaseNumber(version: BuildInfo.version) ?? .oldest
    public static let previous = ReleaseNumber(version: BuildInfo.previousVersion) ?? .oldest

    public init(_ value: Int) { self.value = value }

    /// Nil unless the text begins with MAJOR.MINOR.
    public init?(version: String) {
        let parts = version.split(separator: ".")
        guard parts.count >= 2, let major = UInt8(parts[0]), let minor = UInt8(parts[1]) else { return nil }
        value = Int(major) * 1_000 + Int(minor)
    }

    public static func < (one: ReleaseNumber, other: ReleaseNumber) -> Bool { one.value < other.value }
}
