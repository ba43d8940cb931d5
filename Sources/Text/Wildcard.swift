// "*" has four meanings. Users' files and tokens rely on each, so they can't be unified:
//
//     one label    routes, Ingresses, certificates    *.example.com covers a.example.com, but not a.b.example.com
//     subdomains   claims                             *.example.com covers both
//     prefix       tokens, public paths               ada-* covers ada-web (`EndpointPermission` limits what may follow)
//     glob         endpoint rules                     *-admin* covers shop-admin2 (`Glob`)

/// The first three meanings. Hosts and their patterns are in lower case.
public enum Wildcard {
    /// The one-label pattern that covers the host.
    public static func oneLabel(covering host: String) -> String { "*." + host.drop { $0 != "." }.dropFirst() }

    /// The name without a leading "*.".
    public static func base(of name: String) -> String { name.hasPrefix("*.") ? String(name.dropFirst(2)) : name }

    /// Whether the pattern is the host itself, a wildcard for any domain above it, or a lone "*".
    public static func matchesSubdomains(_ pattern: String, _ host: String) -> Bool {
        pattern == host || pattern == "*" || pattern.hasPrefix("*.") && host.hasSuffix(pattern.dropFirst())
    }

    /// The text before a final "*"; nil if the pattern is exact.
    public static func prefix(of pattern: String) -> String? { pattern.hasSuffix("*") ? String(pattern.dropLast()) : nil }
}
