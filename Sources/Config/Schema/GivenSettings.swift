// Which keys the file and the flags have set, for defaults that depend on other keys.

/// The keys that the user has set.
public struct GivenSettings: Sendable {
    let paths: Set<String>
    package let environment: [String: String]

    /// Whether the key, or a key below it, was set.
    package func has(_ path: String) -> Bool { paths.contains(path) || paths.contains { $0.hasPrefix(path + ".") } }
}
