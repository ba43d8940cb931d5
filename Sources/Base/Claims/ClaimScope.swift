// Which hosts and ports may be claimed. A token has such a scope, and so has a tenant.

import PikoText

/// Permitted hosts and ports. The default permits nothing.
public struct ClaimScope: Equatable, Sendable {
    /// A host, `*.DOMAIN` for every host below the domain, or `*` for all hosts.
    public private(set) var hosts: [String] = []
    public private(set) var ports: [ClosedRange<UInt16>] = []

    public init() {}

    /// An item that is neither a valid pattern nor a valid range permits nothing.
    public init(hosts: [String], ports: [String]) {
        self.hosts = hosts.compactMap(Self.hostPattern)
        self.ports = ports.compactMap(Self.portRange)
    }

    public var isEmpty: Bool { hosts.isEmpty && ports.isEmpty }

    /// The ranges as `portRange` reads them.
    public var portTexts: [String] {
        ports.map { $0 == Self.allPorts ? "any" : $0.count == 1 ? "\($0.lowerBound)" : "\($0.lowerBound)-\($0.upperBound)" }
    }

    public func permits(_ name: ClaimName) -> Bool {
        switch name {
        case .host(let host): hosts.contains { Wildcard.matchesSubdomains($0, host) }
        case .port(let port), .udpPort(let port): ports.contains { $0.contains(port) }
        }
    }

    /// The pattern in lower case, or nil if it is invalid.
    public static func hostPattern(_ text: String) -> String? {
        if text == "*" { return text }
        guard text.hasPrefix("*.") else { return ClaimName.hostName(text) }
        return ClaimName.hostName("x" + text.dropFirst()).map { "*" + $0.dropFirst() }
    }

    /// Reads "20001", "20000-20099" or "any".
    public static func portRange(_ text: String) -> ClosedRange<UInt16>? {
        if text == "any" { return allPorts }
        let ends = text.split(separator: "-", omittingEmptySubsequences: false).map { ClaimName.portNumber(String($0)) }
        guard ends.count <= 2, let first = ends[0], let last = ends[ends.count - 1], first <= last else { return nil }
        return first...last
    }

    private static let allPorts: ClosedRange<UInt16> = 1...UInt16.max
}
