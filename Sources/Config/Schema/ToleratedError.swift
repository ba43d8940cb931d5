// Mistakes that programs of earlier versions started with. `check` and a reload refuse them. A start does not: a node that comes back
// after an upgrade goes on, closes what the mistake would leave open, and says so in its log.

internal import PikoBase

/// One such mistake.
public struct ToleratedError: Equatable, Sendable {
    /// The key, as a file has it: "proxy.auth.hmac_secret_key"; a whole section ("proxy.auth") when it came out empty.
    public var key: String
    /// What is wrong: where, what and what to do.
    public var message: String
    /// Whether the key decides who may do something, and came out empty.
    public var isEmptyGuard: Bool
    /// Whether the file has an allow list without entries (`EmptyAllowLists`).
    public var isEmptyAllowList = false
    /// Whether a port was closed to everybody for it.
    public var closesPort = false
    /// The tenant that is disabled because of it, or empty.
    public var tenant = ""

    package init(_ key: String, _ message: String, isEmptyGuard: Bool = false) {
        self.key = key
        self.message = VisibleText.escaping(message)
        self.isEmptyGuard = isEmptyGuard
    }

    /// Whether the mistake is about the key or section: it is in it, or around it.
    package func concerns(_ path: String) -> Bool {
        key.isEmpty || key == path || key.hasPrefix(path + ".") || path.hasPrefix(key + ".")
    }
}

/// Whether a value is nothing but white space.
package func isBlank(_ text: String) -> Bool { text.allSatisfy(\.isWhitespace) }

/// A list's item without the white space around it.
package func trimmed(_ text: String) -> String {
    guard text.first?.isWhitespace == true || text.last?.isWhitespace == true else { return text }
    var part = text.drop(while: \.isWhitespace)
    while part.last?.isWhitespace == true { part.removeLast() }
    return String(part)
}
