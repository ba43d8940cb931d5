// Finds an endpoint when a request does not give its exact name: host names ignore case, and a client may not know the tenant.
// ReleasedEncodings.swift has the encoding of a search.

import PikoText

/// Questions for endpoints by their names in small letters.
public enum NameSearch {
    private static let separator = UInt8(ascii: "/")

    /// The name with small letters. A tenant's name, which stands before a slash, stays as it is.
    public static func folded(_ name: String) -> String {
        var bytes = Array(name.utf8)
        let start = bytes.firstIndex(of: separator) ?? 0
        for index in start..<bytes.count { bytes[index] = ASCII.lowercased(bytes[index]) }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// The name without the tenant's.
    public static func ownName(_ name: String) -> String {
        guard let slash = name.utf8.firstIndex(of: separator) else { return name }
        return String(name[name.utf8.index(after: slash)...])
    }

    /// The tenant's name; empty: none.
    public static func tenant(_ name: String) -> String {
        guard let slash = name.utf8.firstIndex(of: separator) else { return "" }
        return String(name[..<slash])
    }

    /// Which of two names that differ only in case is chosen when neither was asked for exactly: the one that has a small letter where
    /// they differ first. Every node must choose the same.
    public static func isPreferred(_ left: String, to right: String) -> Bool { right.utf8.lexicographicallyPrecedes(left.utf8) }
}
