// Tells agents from clients by the host name, on a port that serves both (`upstream.host`). Also knows `admin.host`.

import PikoBase
import PikoConfig
import PikoServerSettings
import PikoText
import PikoTransport
import PikoWire

/// The roles of the proxy port. As a struct, it would be copied for each request.
final class PortRoles {
    /// In lower case. Empty if the port is for clients only.
    let agentHost: String
    private let hostBytes: [UInt8]
    private let agentPaths = Array("/piko/v1/".utf8)
    /// In lower case. Empty if there is none.
    let adminHost: String
    let isAdminHostOpen: Bool
    private let adminBytes: [UInt8]
    let ownHosts: OwnHosts
    /// Where `piko forward` connects; nil if `proxy.public_url` does not tell.
    private let forwardURL: String?

    init(_ config: ServerConfig) {
        agentHost = config.agentHost
        hostBytes = Array(agentHost.utf8)
        adminHost = config.adminHost
        isAdminHostOpen = AdminHost.isOpen(config)
        adminBytes = Array(adminHost.utf8)
        ownHosts = OwnHosts(config)
        let url = config.proxy.publicURL.replacing("*", with: ServerDomain.clientLabel)
        forwardURL = url.isEmpty || PublicHost(url: url).name == agentHost ? nil : url
    }

    var isShared: Bool { !hostBytes.isEmpty }

    func isAdminHost(_ serverName: String?) -> Bool { !adminBytes.isEmpty && serverName == adminHost }

    func isForAgents(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool { Self.isFor(hostBytes, head, bytes) }
    func isForAdmins(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool { Self.isFor(adminBytes, head, bytes) }

    /// Whether the request has that host, with any port and in any case. Allocates nothing.
    private static func isFor(_ hostBytes: [UInt8], _ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        guard !hostBytes.isEmpty, let range = head.hostRange, range.count >= hostBytes.count else { return false }
        guard ASCII.equalIgnoringCase(bytes.extracting(range.prefix(hostBytes.count)), hostBytes.span) else { return false }
        var end = range.lowerBound + hostBytes.count
        if end < range.upperBound, bytes[end] == UInt8(ascii: ".") { end += 1 }
        return end == range.upperBound || bytes[end] == UInt8(ascii: ":")
    }

    /// Throws if a client's connection asks for the agents' host or the admin host.
    func checkClient(_ head: borrowing Head, _ bytes: Span<UInt8>) throws(HTTPError) {
        if isForAgents(head, bytes) { throw .misdirected("this host is for agents; clients use another name") }
        if isForAdmins(head, bytes) { throw .misdirected("this host needs a TLS connection of its own") }
    }

    /// Throws if an agent's connection asks for another host. With TLS the server name has chosen the role, so an agent's URL may name
    /// one node instead.
    func checkAgent(_ head: borrowing Head, _ bytes: Span<UInt8>, isSecure: Bool) throws(HTTPError) {
        guard isShared else { return }
        let agentPaths = agentPaths
        if isSecure, ASCII.equalIgnoringCase(bytes.extracting(head.path(in: bytes).prefix(agentPaths.count)), agentPaths.span) { return }
        guard isForAgents(head, bytes) else { throw .misdirected("this connection is for agents; open another one for this host") }
    }

    /// The message of the 421 that an agent's connection gets if it asks for a client's path.
    func refusalOfClientPath(_ head: borrowing Head, _ bytes: Span<UInt8>) -> String? {
        guard isShared, ReservedPath.isReserved(bytes.extracting(head.path(in: bytes))) else { return nil }
        return
            "this host is for agents; piko connect uses another name: set --connect.url to \(forwardURL ?? "the server's name for clients")"
    }
}

extension HTTPError {
    /// A browser repeats such a request on a new connection (RFC 9110 section 15.5.20).
    static func misdirected(_ reason: StaticString) -> HTTPError { HTTPError(status: 421, reason: reason, cause: .misdirected) }
}
