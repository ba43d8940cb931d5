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

    /// The texts have passed `problem`.
    public init(_ texts: [String]) { entries = texts.compactMap(Entry.init) }

    public func contains(_ address: IPAddress, port: UInt16) -> Bool {
        entries.contains { $0.ports.contains(port) && $0.block.contains(address) }
    }

    @Sendable static func problem(_ text: String) -> String? {
        Entry(text) == nil ? "is not an IP address or network with ports, such as 127.0.0.1:3000-3099 or 10.0.0.0/24:80" : nil
    }
}
