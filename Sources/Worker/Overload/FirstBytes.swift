// Guesses from a new connection's unread bytes whose it is. The guess only chooses a queue: every check still follows.

import PikoBase
import PikoMemory
import PikoWire

/// What the start of a connection to the proxy port says. Pure.
enum FirstBytes: Equatable {
    case incomplete
    case hello(ClientHello)
    /// `endpoint`: the name in its headers, with the tenant's.
    case request(host: String, endpoint: String?, isFromNode: Bool)
    case other

    private static let handshakeRecord: UInt8 = 22

    /// `isAnnounced`: a PROXY header may come first.
    init(_ all: Span<UInt8>, isAnnounced: Bool) {
        var start = 0
        if isAnnounced, let progress = try? ProxyHeader.parse(all) {
            if case .complete(_, let length) = progress { start = length } else { start = all.count }
        }
        let bytes = all.extracting(start...)
        if bytes.isEmpty {
            self = .incomplete
        } else if bytes[0] == Self.handshakeRecord {
            self = (try? Self.readHello(bytes)) ?? .other
        } else {
            self = (try? Self.readHead(bytes)) ?? .other
        }
    }

    private static func readHello(_ bytes: Span<UInt8>) throws(ClientHelloError) -> FirstBytes {
        var reader = ClientHelloReader()
        return try reader.read(bytes).map(FirstBytes.hello) ?? .incomplete
    }

    private static func readHead(_ bytes: Span<UInt8>) throws(HTTPError) -> FirstBytes {
        var parser = HeadParser(kind: .request)
        var head = Head()
        guard try parser.parse(bytes, into: &head) == .complete else { return .incomplete }
        func text(_ range: Range<Int>) -> String { String(decoding: [UInt8](copying: bytes.extracting(range)), as: UTF8.self) }

        var endpoint: String?
        if let range = head.firstValue(of: .xPikoEndpoint) { endpoint = text(range) }
        if let name = endpoint, let range = head.firstValue(of: .xPikoTenant) { endpoint = "\(text(range))/\(name)" }
        let host = String(decoding: EndpointName.host(from: head, bytes: bytes), as: UTF8.self)
        return .request(host: host, endpoint: endpoint, isFromNode: head.contains(.xPikoNode) || head.contains(.xPikoForward))
    }
}

extension QueueClass {
    /// `isMember`: the connection comes from a node's address. Visitors may have it too, behind NAT or a proxy on that machine.
    init(_ first: FirstBytes, isMember: Bool, _ port: ProxyPort) {
        switch first {
        case .hello(let hello) where hello.isLink && isMember: self = .nodes
        case .hello(let hello) where hello.isChallenge: self = .server
        case .hello(let hello): self.init(host: hello.serverName, port)
        case .request(_, _, isFromNode: true) where isMember: self = .nodes
        case .request(_, let endpoint?, _): self.init(endpoint: endpoint, port)
        case .request(let host, nil, _): self.init(host: host, port)
        case .incomplete, .other: self = .unknown
        }
        if self == .unknown, isMember { self = .nodes }
    }

    private init(host: String?, _ port: ProxyPort) {
        let roles = port.entrances.roles
        if roles.isShared, host == roles.agentHost {
            self = .agents
        } else if roles.isAdminHost(host) {
            self = .server
        } else {
            self.init(endpoint: host.flatMap(ServerNames(port).likelyEndpoint), port)
        }
    }
}
