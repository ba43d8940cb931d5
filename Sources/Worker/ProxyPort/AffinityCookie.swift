// The cookie that ties a client to an agent: `piko-agent-ENDPOINT=SESSION-LISTENER`, all in hexadecimal. Endpoints that share a host each
// have their own. Version 0.1.0 set `piko-agent=SESSION`, which is still read.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoServerSettings
import PikoTransport
import PikoWire

/// Reads and writes that cookie.
enum AffinityCookie {
    private static let prefix = "piko-agent"

    private static func name(_ endpoint: Endpoint) -> String { "\(prefix)-\(String(endpoint.agentKey >> 32, radix: 16))" }

    /// The affinity of the client's current request.
    static func affinity(of client: ProxyConnection) -> Affinity {
        switch client.port.config.visitors.affinity {
        case .off: return .none
        case .address: return client.clientAddress.ip.map { .client(AgentRegion.key($0.bytes.span)) } ?? .none
        case .cookie:
            guard let endpoint = client.request.target.endpoint else { return .none }
            return client.withHeadBytes { read(name(endpoint), client.head, $0) ?? read(prefix, client.head, $0) ?? .none }
        }
    }

    private static func read(_ name: String, _ head: borrowing Head, _ bytes: Span<UInt8>) -> Affinity? {
        for field in head.fields where field.known == .cookie {
            for pair in [UInt8](copying: bytes.extracting(field.value)).split(separator: UInt8(ascii: ";")) {
                let words = pair.drop { $0 == 0x20 }.split(separator: UInt8(ascii: "="), maxSplits: 1)
                guard words.count == 2, words[0].elementsEqual(name.utf8) else { continue }
                let numbers = String(decoding: words[1], as: UTF8.self).split(separator: "-").compactMap { UInt32($0, radix: 16) }
                if let session = numbers.first { return .agent(session: session, listener: numbers.dropFirst().first ?? 0) }
            }
        }
        return nil
    }

    /// The field line that ties the client to the agent. Empty if its cookie is up to date, or cookies are off.
    static func field(for client: ProxyConnection, agent place: AgentPlace) -> [UInt8] {
        guard client.port.config.visitors.affinity == .cookie, let endpoint = client.request.target.endpoint,
            let listener = client.port.agents.load(place)?.traits.listener
        else { return [] }
        if affinity(of: client) == .agent(session: UInt32(place.agent >> 32), listener: listener) { return [] }
        let value = "\(AgentTable.text(place.agent))-\(String(listener, radix: 16))"
        let attributes = attributes(client.port.config.visitors.sameSite, isSecure: usesHTTPS(client))
        return Array("Set-Cookie: \(name(endpoint))=\(value); Path=/; HttpOnly; \(attributes)\r\n".utf8)
    }

    private static func attributes(_ sameSite: SameSiteChoice, isSecure: Bool) -> String {
        // Browsers reject SameSite=None without Secure.
        let word = sameSite == .strict ? "Strict" : sameSite == .none && isSecure ? "None" : "Lax"
        return "SameSite=\(word)" + (isSecure ? "; Secure" : "")
    }

    /// The scheme that the service is told. A balancer or another node may have ended the client's TLS.
    private static func usesHTTPS(_ client: ProxyConnection) -> Bool {
        guard client.forwarding != .replace || client.request.origin.isNode, let field = client.head.firstValue(of: .xForwardedProto)
        else { return client.isSecure }
        return client.withHeadBytes { equalsIgnoringCase($0, field.prefix(5), "https") }
    }
}
