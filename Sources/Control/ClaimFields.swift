// The values of the tagged fields that carry claims and claims. All are lines of text; docs/dev/protocol-control.md lists them.

public import PikoBase

/// An offer of one tunnel, from its worker to the supervisor.
public struct OfferLine: Equatable, Sendable {
    public var tunnel: UInt64
    public var endpoint: String
    public var offer: TunnelOffer
    /// Whether the tunnel got its claims earlier. It keeps them or loses them, and gets nothing new.
    public var isGranted: Bool

    public init(tunnel: UInt64, endpoint: String, offer: TunnelOffer, isGranted: Bool) {
        self.tunnel = tunnel
        self.endpoint = endpoint
        self.offer = offer
        self.isGranted = isGranted
    }

    public var text: String { "\(tunnel) \(endpoint) \(isGranted ? "granted" : "new") \(offer.text)" }

    public init?(_ text: String) {
        let words = text.parts(between: " ")
        guard words.count > 3, let tunnel = UInt64(words[0]), words[1].utf8.count <= ControlLimits.endpointBytesMax,
            let offer = TunnelOffer(text: words.dropFirst(3).joined(separator: " "))
        else { return nil }
        self.init(tunnel: tunnel, endpoint: words[1], offer: offer, isGranted: words[2] == "granted")
    }
}

/// The supervisor's answer to a tunnel's claims.
public enum ClaimVerdict: Equatable, Sendable {
    case granted(port: UInt16?)
    case refused(status: Int, message: String)

    public init(_ refusal: ClaimRefusal) { self = .refused(status: refusal.status, message: refusal.message) }

    public var text: String {
        switch self {
        case .granted(let port): "101 \(port ?? 0)"
        case .refused(let status, let message): "\(status) \(message)"
        }
    }

    public init?(_ text: String) {
        guard let status = Int(text.prefix(3)), status == 101 || (400...599).contains(status) else { return nil }
        let rest = String(text.dropFirst(4))
        self = status == 101 ? .granted(port: ClaimName.portNumber(rest)) : .refused(status: status, message: rest)
    }
}

/// One change of a worker's table of claims and kinds.
public enum ClaimUpdate: Equatable, Sendable {
    /// The updates up to `end` replace the whole table.
    case begin
    case end
    /// Nil: the name leads nowhere.
    case owner(ClaimName, String?)
    case kind(String, EndpointKind?)

    public var text: String {
        switch self {
        case .begin: "begin"
        case .end: "end"
        case .owner(let name, let endpoint): "owner \(name.text) \(endpoint ?? "")"
        case .kind(let endpoint, let kind): "kind \(endpoint) \(kind?.rawValue ?? "")"
        }
    }

    /// An endpoint that no agent can register, because its name has a space. It holds a host that its owner may no longer use.
    public static let nobody = "(blocked host)"

    public init?(_ text: String) {
        let words = text.parts(between: " ")
        let value = words.count > 2 ? words.dropFirst(2).joined(separator: " ") : nil
        switch words.first {
        case "begin": self = .begin
        case "end": self = .end
        case "owner" where words.count > 1:
            guard let name = ClaimName(words[1]) else { return nil }
            self = .owner(name, value)
        case "kind" where words.count > 1: self = .kind(words[1], value.flatMap(EndpointKind.init(rawValue:)))
        default: return nil
        }
    }
}

extension ControlFields {
    private static let pageBytesMax = 60_000

    /// A field with one line.
    public init(_ field: ControlField, line: String) {
        self.init()
        set(field, bytes: Array(line.utf8))
    }

    /// The lines of a field; none if it is missing.
    public func lines(_ field: ControlField) -> [String] {
        bytes(field).map { String(decoding: $0, as: UTF8.self).parts(between: "\n") } ?? []
    }

    /// Spreads lines over as many messages as they need.
    public static func pages(_ field: ControlField, lines: [String]) -> [ControlFields] {
        var pages: [[UInt8]] = []
        for line in lines {
            if pages.last.map({ $0.count + line.utf8.count >= pageBytesMax }) ?? true { pages.append([]) }
            pages[pages.count - 1] += line.utf8
            pages[pages.count - 1].append(UInt8(ascii: "\n"))
        }
        return pages.map { page in
            var fields = ControlFields()
            fields.set(field, bytes: page)
            return fields
        }
    }
}
