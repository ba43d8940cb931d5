// The host of a public URL. Routes, claims and TLS pass-through must agree on which names it covers.

/// A host in which "*" may stand for an endpoint's name.
public struct PublicHost: Equatable, Sendable {
    /// In lower case, without a port or a final dot. Empty if there is no URL.
    public let name: String
    /// What follows the label with the "*"; nil if there is no "*".
    public let domain: String?
    /// The name, split at each "*".
    private let parts: [String]

    public init(url: String) {
        let host = (url.split(separator: "/").dropFirst().first ?? "").prefix { $0 != ":" }.lowercased()
        name = host.hasSuffix(".") ? String(host.dropLast()) : host
        parts = name.split(separator: "*", omittingEmptySubsequences: false).map { String($0) }
        let labels = name.drop { $0 != "*" }
        domain = labels.isEmpty ? nil : String(labels.drop { $0 != "." }.dropFirst())
    }

    /// Whether the "*" is in the first label, which is the one that names an endpoint.
    public var startsWithEndpoint: Bool { name.prefix { $0 != "." }.contains("*") }

    /// What the "*" stands for in a host. It covers at most one label.
    public func endpoint(of host: String) -> String? {
        guard parts.count == 2, host.hasPrefix(parts[0]), host.hasSuffix(parts[1]) else { return nil }
        let label = host.utf8.dropFirst(parts[0].utf8.count).dropLast(parts[1].utf8.count)
        return label.isEmpty || label.contains(UInt8(ascii: ".")) ? nil : String(label)
    }
}
