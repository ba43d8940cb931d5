// The order to end connections (`piko server disconnect`), as it goes to workers and, in gossip, to other nodes: short, of plain characters, and
// without the names that it is about, but for the tenant's.
//
//     9f3c…;tenant=acme;sub=0f1e…      the number, then what must be true of what is ended

/// Which agents and clients are disconnected: those of which everything that is set is true.
public struct DisconnectOrder: Equatable, Sendable {
    /// Tells orders apart.
    public var number: UInt64
    /// Empty: of any tenant.
    public var tenant = ""
    /// The digests of the endpoint's name and of the token's `sub` and `jti`; 0: any.
    public var endpoint: UInt64 = 0
    public var subject: UInt64 = 0
    public var id: UInt64 = 0
    /// The agent's number, as people see it; empty: any.
    public var agent = ""
    /// Only what came with a token or a login.
    public var needsCredential = false

    public init(number: UInt64) { self.number = number }

    /// Whether it is about everybody.
    public var isForAll: Bool { tenant.isEmpty && endpoint == 0 && subject == 0 && id == 0 && agent.isEmpty && !needsCredential }

    /// At most 200 bytes.
    public var text: String {
        var parts = [String(number, radix: 16)]
        if !tenant.isEmpty { parts.append("tenant=\(tenant)") }
        for (name, mark) in [("endpoint", endpoint), ("sub", subject), ("jti", id)] where mark != 0 {
            parts.append("\(name)=\(String(mark, radix: 16))")
        }
        if !agent.isEmpty { parts.append("agent=\(agent)") }
        if needsCredential { parts.append("auth=1") }
        return parts.joined(separator: ";")
    }

    /// Nil if the text says anything that this version doesn't know: it would end too much.
    public init?(_ text: some StringProtocol) {
        let parts = text.split(separator: ";", omittingEmptySubsequences: false)
        guard let first = parts.first, let number = UInt64(first, radix: 16) else { return nil }
        self.init(number: number)
        for part in parts.dropFirst() {
            let pair = part.split(separator: "=", maxSplits: 1)
            guard pair.count == 2 else { return nil }
            switch pair[0] {
            case "tenant": tenant = String(pair[1])
            case "agent": agent = String(pair[1])
            case "auth" where pair[1] == "1": needsCredential = true
            case "endpoint", "sub", "jti":
                guard let mark = UInt64(pair[1], radix: 16), mark != 0 else { return nil }
                if pair[0] == "endpoint" { endpoint = mark } else if pair[0] == "sub" { subject = mark } else { id = mark }
            default: return nil
            }
        }
        if isForAll { return nil }
    }
}
