// The addresses that a listener from the server may connect to: `control.allow_addrs`.

public import PikoBase

/// Networks with a range of ports each.
public struct AllowedAddresses: Hashable, Sendable {
    private struct Entry: Hashable {
        let block: AddressBlock
        let ports: ClosedRange<UInt16>

        /// Reads "127.0.0.1:3000", "10.0.0.0/24:80-89" or "[::1]:3000".
        init?(_ text: String) {
            guard let colon = text.lastIndex(of: ":") else { return nil }
            let host = text[..<colon]
            let isBracketed = host.hasPrefix("[") && host.hasSuffix("]")
            let words = text[text.index(after: colon)...].split(separator: "-", omittingEmptySubsequences: false)
            guard isBracketed || !host.contains(":"), words.count <= 2, let first = UInt16(words[0]),
                let last = UInt16(words[words.count - 1]), first > 0, first <= last,
                let block = try? AddressBlock(String(isBracketed ? host.dropFirst().dropLast() : host))
            else { return nil }
            self.block = block
            ports = first...last
        }
    }

    private let entries: [Entry]
    private let closedPorts: Set<UInt16>

    /// The texts have passed `problem`.
    public init(_ texts: [String], except closedPorts: Set<UInt16> = []) {
        entries = texts.compactMap(Entry.init)
        self.closedPorts = closedPorts
    }

    /// What a device allows. A listener from the server must not be a way round the device's own protection, so the agent's own ports and
    /// those of protected services are closed. That goes by port alone, because a service may have several addresses.
    public init(_ config: AgentConfig) {
        let protected = config.listeners.filter { $0.basicAuth.isEnabled || $0.rules != ListenerRules() || !$0.address.pathPrefix.isEmpty }
        var ports = Set(protected.map(\.address.port))
        if config.metrics.isEnabled { ports.insert(config.metrics.bindAddress.port) }
        if config.inspect.isEnabled || config.listeners.contains(where: \.isInspected) {
            // The inspector takes a later port if its own is in use.
            ports.formUnion((config.inspect.bindAddress.port...UInt16.max).prefix(20))
        }
        self.init(config.device.allowedAddresses, except: ports)
    }

    public func contains(_ address: IPAddress, port: UInt16) -> Bool {
        !closedPorts.contains(port) && entries.contains { $0.ports.contains(port) && $0.block.contains(address) }
    }

    @Sendable static func problem(_ text: String) -> String? {
        Entry(text) == nil ? "is not an IP address or network with ports, such as 127.0.0.1:3000-3099 or 10.0.0.0/24:80" : nil
    }
}
