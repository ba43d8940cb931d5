// The cookie that ties a client to an agent: `piko-agent-ENDPOINT=SESSION-LISTENER`, all in hexadecimal. Endpoints that share a host each
// have their own. `piko-agent-lot=NUMBER` keeps a client on its side of a route's split.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoServerSettings
import PikoText
import PikoTransport
import PikoWire

/// Reads and writes that cookie.
enum AffinityCookie {
    private static let prefix = Array("piko-agent".utf8)
    private static let lotName = prefix + "-lot".utf8

    private static func name(_ endpoint: Endpoint) -> [UInt8] {
        if endpoint.cookieName.isEmpty { endpoint.cookieName = prefix + "-\(String(endpoint.agentKey >> 32, radix: 16))".utf8 }
        return endpoint.cookieName
    }

    /// The affinity of the client's current request.
    static func affinity(of client: ProxyConnection, by mode: AffinityChoice) -> Affinity {
        switch mode {
        case .off: return .none
        case .address: return client.clientAddress.ip.map { .client(AgentRegion.key($0.bytes.span)) } ?? .none
        case .cookie:
            guard let endpoint = client.request.target.serving, client.head.contains(.cookie) else { return .none }
            return client.withHeadBytes { read(name(endpoint), client.head, $0) ?? .none }
        }
    }

    private static func read(_ name: [UInt8], _ head: borrowing Head, _ bytes: Span<UInt8>) -> Affinity? {
        var last: Affinity?
        for field in head.fields where field.known == .cookie { last = read(name, in: bytes.extracting(field.value)) ?? last }
        return last
    }

    /// The last well-formed cookie of that name in the value of a Cookie header. A partitioned cookie does not replace an
    /// unpartitioned one, and browsers send the older one first.
    static func read(_ name: [UInt8], in cookies: Span<UInt8>) -> Affinity? {
        var last: Affinity?
        var start = 0
        while start < cookies.count {
            while start < cookies.count, cookies[start] == UInt8(ascii: " ") { start += 1 }
            var end = start
            while end < cookies.count, cookies[end] != UInt8(ascii: ";") { end += 1 }
            last = read(name, inPair: cookies.extracting(start..<end)) ?? last
            start = end + 1
        }
        return last
    }

    private static func read(_ name: [UInt8], inPair pair: Span<UInt8>) -> Affinity? {
        guard pair.count > name.count, pair[name.count] == UInt8(ascii: "=") else { return nil }
        for index in name.indices where pair[index] != name[index] { return nil }
        var dash = name.count + 1
        while dash < pair.count, pair[dash] != UInt8(ascii: "-") { dash += 1 }
        guard let session = number(pair.extracting(name.count + 1..<dash)) else { return nil }
        return .agent(session: session, listener: number(pair.extracting(droppingFirst: dash + 1)) ?? 0)
    }

    private static func number(_ digits: Span<UInt8>) -> UInt32? {
        guard (1...8).contains(digits.count) else { return nil }
        var number: UInt32 = 0
        for index in digits.indices {
            guard let digit = Hex.value(digits[index]) else { return nil }
            number = number << 4 | UInt32(digit)
        }
        return number
    }

    /// The field line that ties the client to the agent. Empty if its cookie is up to date.
    static func field(for client: ProxyConnection, agent: ServingAgent) -> [UInt8] {
        guard let endpoint = client.request.target.serving else { return [] }
        let given = affinity(of: client, by: .cookie)
        if given == .agent(session: UInt32(agent.number >> 32), listener: agent.traits.listener) { return [] }
        // The listener of a session at another node is unknown here, and the client's cookie may name it.
        if agent.place == nil, given != .none { return [] }
        let value = "\(AgentTable.text(agent.number))-\(String(agent.traits.listener, radix: 16))"
        return field(name(endpoint), value, for: client)
    }

    /// The number that the client drew earlier.
    static func lot(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Int? {
        guard case .agent(let number, _)? = read(lotName, head, bytes), number < EndpointOrder.lots else { return nil }
        return Int(number)
    }

    static func field(for client: ProxyConnection, lot: Int) -> [UInt8] { field(lotName, String(lot, radix: 16), for: client) }

    private static func field(_ name: [UInt8], _ value: String, for client: ProxyConnection) -> [UInt8] {
        let attributes = attributes(client.port.config.visitors.sameSite, isSecure: usesHTTPS(client))
        return Array("Set-Cookie: ".utf8) + name + "=\(value); Path=/; HttpOnly; \(attributes)\r\n".utf8
    }

    /// A shared cache would hand the cookie to every visitor.
    static func keepPrivate(_ head: borrowing Head, _ bytes: Span<UInt8>, for client: ProxyConnection, isSetHere: Bool) {
        if client.responseEdits.isPrivate { return }
        // A rule that decides about caching drops the mark of the worker that has set the cookie.
        let dropsMark = client.request.visit?.policy.decidesCaching == true
        if isSetHere || dropsMark && hasCookie(head, bytes) { PrivateResponse.mark(&client.responseEdits) }
    }

    /// Whether another worker or node has set the cookie.
    private static func hasCookie(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        guard head.contains(.setCookie) else { return false }
        for field in head.fields where field.known == .setCookie {
            if equals(bytes, field.value.prefix(prefix.count), "piko-agent") { return true }
        }
        return false
    }

    private static func attributes(_ sameSite: SameSiteChoice, isSecure: Bool) -> String {
        // Browsers reject SameSite=None without Secure.
        // Those that block third-party cookies accept a partitioned one.
        if sameSite == .none, isSecure { return "SameSite=None; Secure; Partitioned" }
        let word = sameSite == .strict ? "Strict" : "Lax"
        return "SameSite=\(word)" + (isSecure ? "; Secure" : "")
    }

    /// The scheme that the service is told. A balancer or another node may have ended the client's TLS.
    private static func usesHTTPS(_ client: ProxyConnection) -> Bool {
        guard client.forwarding != .replace || client.request.origin.isNode, let field = client.head.firstValue(of: .xForwardedProto)
        else { return client.isSecure }
        return client.withHeadBytes { equalsIgnoringCase($0, field.prefix(5), "https") }
    }
}
