// What an agent says about its endpoint when it connects: the kind of service, and the hosts and the port that it claims.
// The text form is the value of the `x-piko-offer` header (docs/dev/protocol.md).

/// The port that an agent asks for.
public enum PortWish: Hashable, Sendable {
    /// The port that the endpoint already has, or else a free one.
    case any
    case number(UInt16)

    public init?(_ text: String) {
        guard let wish: PortWish = text == "any" ? .any : ClaimName.portNumber(text).map(PortWish.number) else { return nil }
        self = wish
    }

    public var text: String { number.map { "\($0)" } ?? "any" }

    public var number: UInt16? { if case .number(let number) = self { number } else { nil } }
}

/// What an agent with rules of its own must know about each visitor.
public enum VisitorNeed: String, Sendable {
    case address, login
}

/// A check that an agent makes itself.
public enum AgentGuard: String, CaseIterable, Sendable {
    case secretLink = "secret-link"
    case password, login
    case allowList = "allow-list"
    case signature

    public var phrase: String {
        switch self {
        case .secretLink: "a secret link"
        case .password: "a password"
        case .login: "a login"
        case .allowList: "an IP allow list"
        case .signature: "webhook signatures"
        }
    }
}

/// An endpoint's kind and claims.
public struct EndpointOffer: Equatable, Sendable {
    public var kind: EndpointKind?
    /// As `ClaimName.hostName` returns them.
    public var hosts: [String]
    public var port: PortWish?
    /// In the server's answer: what it can tell, and the key that marks its statements.
    public var visitors: VisitorNeed?
    public var visitorKey: String?
    public var guards: [AgentGuard] = []
    /// Whether every other agent of the endpoint must have these guards too.
    public var demandsGuards = false

    /// The most hosts of one listener.
    public static let hostsMax = 32

    public init(kind: EndpointKind? = nil, hosts: [String] = [], port: PortWish? = nil, visitors: VisitorNeed? = nil) {
        self.visitors = visitors
        self.kind = kind
        self.hosts = hosts
        self.port = port
    }

    public var hasClaims: Bool { !hosts.isEmpty || port != nil }

    /// The hosts, and the port if it has a number.
    public var names: [ClaimName] { hosts.map(ClaimName.host) + (port?.number.map { [name(ofPort: $0)] } ?? []) }

    public func name(ofPort number: UInt16) -> ClaimName { kind == .udp ? .udpPort(number) : .port(number) }

    /// For example "kind=tls,host=db.example.com,port=any".
    public var text: String {
        var items = kind.map { ["kind=\($0.rawValue)"] } ?? []
        items += hosts.map { "host=\($0)" }
        // A server without UDP must not grant a TCP port.
        if let port { items.append("\(kind == .udp ? "udp-port" : "port")=\(port.text)") }
        if let visitors { items.append("visitors=\(visitors.rawValue)") }
        if let visitorKey { items.append("visitor-key=\(visitorKey)") }
        items += guards.map { "guard=\($0.rawValue)" }
        if demandsGuards { items.append("others=guarded") }
        return items.joined(separator: ",")
    }

    /// Returns nil for an invalid claim. Items and kinds of later versions are ignored.
    public init?(_ text: String) {
        self.init()
        for item in text.parts(between: ",") {
            let pair = String(item.drop { $0 == " " }).parts(between: "=")
            let value = pair.count == 2 ? pair[1] : ""
            switch pair.first {
            case "kind": kind = EndpointKind(rawValue: value)
            case "visitors": visitors = VisitorNeed(rawValue: value)
            case "visitor-key": visitorKey = value.utf8.count == 32 && value.allSatisfy(\.isHexDigit) ? value : nil
            case "guard": if let known = AgentGuard(rawValue: value), !guards.contains(known) { guards.append(known) }
            case "others": demandsGuards = value == "guarded"
            case "host":
                guard let host = ClaimName.hostName(value), hosts.count < Self.hostsMax else { return nil }
                if !hosts.contains(host) { hosts.append(host) }
            case "port", "udp-port":
                guard port == nil, let wish = PortWish(value) else { return nil }
                port = wish
            default: break
            }
        }
    }
}

/// An offer as the supervisor needs it, with the limits of the agent's token.
public struct TunnelOffer: Equatable, Sendable {
    public var offer: EndpointOffer
    /// A digest of the token's subject, equal on all nodes.
    public var holder: UInt64
    /// How many claims the holder may have.
    public var countMax: Int
    /// The token's ports, from which `any` is chosen.
    public var ports: [ClosedRange<UInt16>]

    /// The most ranges that a token passes on.
    public static let rangesMax = 64

    public init(_ offer: EndpointOffer, holder: UInt64 = 0, countMax: Int = 0, ports: [ClosedRange<UInt16>] = []) {
        self.offer = offer
        self.holder = holder
        self.countMax = countMax
        self.ports = Array(ports.prefix(Self.rangesMax))
    }

    /// The offer, the holder, the limit and the ranges, with spaces between them.
    public var text: String {
        ([offer.text, "\(holder)", "\(countMax)"] + ports.map { "\($0.lowerBound)-\($0.upperBound)" }).joined(separator: " ")
    }

    public init?(text: String) {
        let words = text.parts(between: " ")
        guard words.count >= 3, let offer = EndpointOffer(words[0]), let holder = UInt64(words[1]), let countMax = Int(words[2]) else {
            return nil
        }
        self.init(offer, holder: holder, countMax: countMax, ports: words.dropFirst(3).compactMap(ClaimScope.portRange))
    }
}
