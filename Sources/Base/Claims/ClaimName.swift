// The things that an agent can claim for its endpoint: a host name, a TCP port or a UDP port.

/// A host or a port.
public enum ClaimName: Hashable, Comparable, Sendable {
    /// In lower case, without a final dot.
    case host(String)
    case port(UInt16)
    case udpPort(UInt16)

    /// A host name, "20001" or "20001/udp". No host name consists of digits, so the text says which one it is.
    public var text: String {
        switch self {
        case .host(let host): host
        case .port(let port): "\(port)"
        case .udpPort(let port): "\(port)/udp"
        }
    }

    /// "host shop.example.com" or "port 20001", for messages.
    public var phrase: String { (isPort ? "port " : "host ") + text }

    public var isPort: Bool { number != nil }

    /// The number of a port of either protocol.
    public var number: UInt16? {
        switch self {
        case .host: nil
        case .port(let port), .udpPort(let port): port
        }
    }

    public init?(_ text: String) {
        if let port = Self.portNumber(text) {
            self = .port(port)
        } else if text.hasSuffix("/udp"), let port = Self.portNumber(String(text.dropLast(4))) {
            self = .udpPort(port)
        } else if let host = Self.hostName(text) {
            self = .host(host)
        } else {
            return nil
        }
    }

    /// Returns nil unless the text is a number from 1 to 65535 without a sign or leading zeros.
    public static func portNumber(_ text: String) -> UInt16? { UInt16(text).flatMap { $0 > 0 && "\($0)" == text ? $0 : nil } }

    /// The name in lower case and without a final dot. Returns nil for an address, a wildcard, a single label or anything but ASCII.
    public static func hostName(_ text: String) -> String? { DomainName.normalised(text).flatMap { $0.contains(".") ? $0 : nil } }
}

extension String {
    /// Splits at an ASCII character and drops empty parts. Unlike `split`, it also finds a separator that an accent follows.
    public func parts(between separator: Unicode.Scalar) -> [String] {
        utf8.split(separator: UInt8(ascii: separator)).map { String(decoding: $0, as: UTF8.self) }
    }
}
