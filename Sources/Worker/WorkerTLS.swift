// TLS at a worker: the certificates of the ports, as the supervisor sent them last, and the engine that all TLS connections of
// the worker share. Connections go on with what they began with.
//
// A port that is to speak TLS and has no certificates takes no connections: nothing that was meant to be secret is ever carried
// in the open for want of a file.

import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoText
import PikoTransport

/// What a worker knows of TLS.
final class WorkerTLS {
    let engine: TLSEngine
    private var contexts: [ListenerKind: TLSContext] = [:]
    /// Of `proxy.ports`, by each entry's first port.
    private var tcpContexts: [UInt16: TLSContext] = [:]
    /// Towards other nodes. The context is made when it is first needed.
    private var nodeMaterial: TLSClientMaterial?
    private var nodeContext: TLSContext?
    /// The name that other nodes' certificates must be for; empty: their address.
    private(set) var nodeName = ""
    var linkKeys = LinkKeys(clusterKeys: [])
    /// Whether the operator has said how nodes verify each other. The cluster key then replaces no certificate.
    private var requiresCertificates = false
    /// For links that the key alone proves.
    private lazy var bareContext = try? TLSContext(server: [], name: "link")
    private var settings: [PortTLS] = []
    let automatic = AutomaticCertificates()
    /// What the contexts of automatic certificates share with their port.
    private var tickets: [SecretBytes] = []
    private var clientAuthorities: [ListenerKind: [UInt8]] = [:]
    private var demands = ClientAuthorities()
    /// The ports for which the last bundle had CAs of clients.
    private var guarded: Set<Owner> = []
    /// Ports that demand client certificates since a reload whose bundle was lost. They refuse everybody until the next bundle.
    private var closed: Set<Owner> = []
    /// The names of each port's own certificates, with their latest end in Unix seconds. They come before automatic ones.
    private var fileNames: [ListenerKind: [String: Int64]] = [:]

    /// Whose certificates a bundle's entries are. Only `tcp` has numbers.
    private struct Owner: Hashable {
        let kind: ListenerKind
        let number: UInt16

        var contextName: String { kind == .tcp ? "tcp \(number)" : "\(kind.name)" }
    }

    /// How a connection of a port begins.
    enum Beginning {
        case plain
        case secure(TLSContext)
        /// It is to be secure, and can't be.
        case refused
    }

    init(_ loop: Loop, config: ServerConfig, telemetry: WorkerTelemetry) {
        engine = TLSEngine(loop)
        engine.handshakeDone = { session in telemetry.handshakeDone(isResumed: session.isResumed) }
        engine.handshakeFailed = { text, channel in
            let peer = channel.client ?? channel.peer
            telemetry.handshakeFailed(text, peer: peer, isServer: channel.isServer, hasSent: channel.hasHeardPeer)
        }
        _ = configure(config)
    }

    /// Applies a new configuration. Certificates come separately. Returns the ports whose plain connections must end.
    func configure(_ config: ServerConfig) -> ClientAuthorities.Ports {
        nodeName = config.proxy.nodeTLS.serverName
        settings = PortSettings.table(config).map(\.tls)
        let files = [config.proxy.nodeTLS.rootAuthorities, config.proxy.nodeTLS.certificate, config.proxy.tls.clientAuthorities]
        requiresCertificates = files.contains { !$0.isEmpty }
        closed = Self.portsWithClientAuthorities(config).subtracting(guarded)
        return demands.configure(config)
    }

    private static func portsWithClientAuthorities(_ config: ServerConfig) -> Set<Owner> {
        let own = PortSettings.table(config).filter { !$0.tls.clientAuthorities.isEmpty }
        let others = config.proxy.ports.withTLS.filter { !$0.tls.clientAuthorities.isEmpty }
        return Set(own.map { Owner(kind: $0.kind, number: 0) } + others.map { Owner(kind: .tcp, number: $0.number) })
    }

    /// Whether requests to other nodes share links. Without TLS they don't, so that their bytes are spliced.
    var usesLinks: Bool { !linkKeys.isEmpty && settings[ListenerKind.proxy.place].isEnabled }

    /// Lets a new connection to or from a proxy port become a link.
    func offerLink(on channel: TLSChannel, withKey: Bool = true) {
        if usesLinks { channel.offerLink(withKey && !requiresCertificates ? linkKeys.preShared : nil) }
    }

    /// How another node's link begins at a port with automatic certificates. It waits for no order. Nil: like a client.
    func beginningOfLink(name: String?) -> Beginning? {
        guard usesLinks, !requiresCertificates else { return nil }
        if case .secure(let context)? = beginning(.proxy, name: name, mayWait: false) { return .secure(context) }
        return bareContext.map { .secure($0) }
    }

    /// How a connection that comes from outside begins.
    func beginning(_ port: ListenerKind) -> Beginning {
        guard settings[port.place].isEnabled else { return .plain }
        guard !closed.contains(Owner(kind: port, number: 0)) else { return .refused }
        return contexts[port].map { .secure($0) } ?? .refused
    }

    /// Whether the port's context depends on the name in the ClientHello.
    func isAutomatic(_ port: ListenerKind) -> Bool { settings[port.place].isAutomatic }

    /// Whether one of the port's certificate files serves the name. An expired file yields to a valid automatic certificate.
    func hasFile(for name: String, at port: ListenerKind) -> Bool {
        guard let ends = fileNames[port] else { return false }
        let now = Int64(SystemClock.unixSeconds)
        if ends[name] ?? 0 > now { return true }
        guard let end = ends[Wildcard.oneLabel(covering: name)] ?? ends[name] else { return false }
        return end > now || automatic.status(of: name).notAfter <= now
    }

    /// How a client of such a port begins. Nil: its certificate is being ordered.
    func beginning(_ port: ListenerKind, name asked: String?, mayWait: Bool) -> Beginning? {
        if asked == nil, contexts[port] != nil { return beginning(port) }
        let name = asked ?? automatic.mainName
        if hasFile(for: name, at: port) { return beginning(port) }
        switch automatic.choice(for: name, mayWait: mayWait) {
        case .ordering: return nil
        case .nothing: return beginning(port)
        case .certificate(let key):
            guard settings[port.place].clientAuthorities.isEmpty || clientAuthorities[port] != nil else { return .refused }
            let context = automatic.context(key, port) { pem in
                let context = try? ACMECrypto.context(pem, clientAuthorities: clientAuthorities[port], name: "\(port.name)")
                context?.setTicketKeys(tickets)
                return context
            }
            return context.map { .secure($0) } ?? .refused
        }
    }

    /// The same for an entry of `proxy.ports` that terminates TLS.
    func beginning(_ port: TCPPortConfig) -> Beginning {
        let number = port.address.numbers.lowerBound
        guard !closed.contains(Owner(kind: .tcp, number: number)) else { return .refused }
        return tcpContexts[number].map { .secure($0) } ?? .refused
    }

    /// A connection to that port of another node, which speaks TLS if this node's own port does.
    func channelToNode(_ descriptor: consuming OwnedDescriptor, _ port: ListenerKind) throws -> Channel {
        guard settings[port.place].isEnabled else { return try Stream(engine.loop, adopting: descriptor) }
        let context = try nodeContext ?? nodeMaterial?.context()
        guard let context else { throw TLSError(part: .authorities, description: "TLS to other nodes is not configured") }
        nodeContext = context
        let name = nodeName.isEmpty ? SocketAddress.peer(of: descriptor.raw)?.host ?? "" : nodeName
        return try TLSChannel(engine, adopting: descriptor, context: context, name: name)
    }

    /// Takes what is in the bundle in place of what was there.
    func take(_ bundle: Span<UInt8>) throws {
        var ports: [Owner: TLSServerMaterial] = [:]
        var number: UInt16 = 0
        func owner(_ port: ListenerKind) -> Owner { Owner(kind: port, number: port == .tcp ? number : 0) }
        var tickets: [SecretBytes] = []
        var nodes: TLSClientMaterial?
        var certificate: [UInt8] = []
        for entry in try CredentialBundle.entries(bundle) {
            switch (entry.kind, entry.port) {
            case (.certificate, _?), (.nodeCertificate, nil): certificate = [UInt8](copying: bundle.extracting(entry.range))
            case (.key, let port?):
                ports[owner(port), default: TLSServerMaterial(certificates: [])].certificates.append(
                    TLSCertificate(certificate: certificate, key: SecretBytes(copying: bundle.extracting(entry.range))))
            case (.clientAuthorities, let port?):
                ports[owner(port), default: TLSServerMaterial(certificates: [])].clientAuthorities = [UInt8](
                    copying: bundle.extracting(entry.range))
            case (.tcpPort, nil) where entry.range.count == 2:
                number = UInt16(bundle[entry.range.lowerBound]) | UInt16(bundle[entry.range.lowerBound + 1]) << 8
            case (.ticketKey, nil): tickets.append(SecretBytes(copying: bundle.extracting(entry.range)))
            case (.nodeAuthorities, nil):
                let authorities = [UInt8](copying: bundle.extracting(entry.range))
                nodes = TLSClientMaterial(trust: authorities.isEmpty ? .everyone : .checkedAuthorities(authorities))
            case (.nodeKey, nil): nodes?.certificate = TLSCertificate(certificate: certificate, key: SecretBytes(copying: bundle.extracting(entry.range)))
            default: throw ControlError.invalidValue
            }
        }
        var fresh: [ListenerKind: TLSContext] = [:]
        var freshTCP: [UInt16: TLSContext] = [:]
        for (port, material) in ports where !material.certificates.isEmpty {
            // A session is resumed only under the same name, so a ticket of one port or role opens no other.
            let context = try material.context(name: port.contextName)
            context.setTicketKeys(tickets)
            if port.kind == .tcp { freshTCP[port.number] = context } else { fresh[port.kind] = context }
        }
        (contexts, tcpContexts) = (fresh, freshTCP)
        guarded = Set(ports.filter { $0.value.clientAuthorities != nil }.keys)
        closed = []
        (self.tickets, clientAuthorities, fileNames) = (tickets, [:], [:])
        for (port, material) in ports where port.kind != .tcp {
            clientAuthorities[port.kind] = material.clientAuthorities
            for pair in material.certificates {
                let end = CertificateFacts.read(pair.certificate).first?.notAfter ?? 0
                fileNames[port.kind, default: [:]].merge(pair.hostNames.map { ($0, end) }, uniquingKeysWith: max)
            }
        }
        automatic.forgetContexts()
        nodeMaterial = nodes
        nodeContext = nil
        let bundles = Dictionary(uniqueKeysWithValues: ports.map { ($0.key.contextName, $0.value.clientAuthorities) })
        for (name, authorities) in demands.replace(with: bundles.compactMapValues(\.self)) {
            engine.endClients(refusedBy: try TLSContext(server: [], clientAuthorities: authorities, name: name))
        }
    }
}
