// What `check` and a start warn about.

/// A valid setting that is probably a security mistake.
public struct ConfigWarning: Equatable, Sendable {
    /// The key, as a file has it.
    public var key: String
    public var message: String

    package init(key: String, message: String) { (self.key, self.message) = (key, message) }
}
