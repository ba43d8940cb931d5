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
    private var ports: [CredentialOwner: Port] = [:]
    /// The pairs of the last bundle, by their numbers.
    private var knownFiles: [UInt64: FileCertificate] = [:]
    private let parsed = ParsedCertificates()
    /// Towards other nodes. The context is made when it is first needed.
    private var nodeMaterial: TLSClientMaterial?
    private var nodeContext: TLSContext?
    /// The name that other nodes' certificates must be for; empty: their address.
    private(set) var nodeName = ""
    var linkKeys = LinkKeys(clusterKeys: [])
    /// Whether the operator has said how nodes verify each other. The cluster key then replaces no certificate.
    private var requiresCertificates = false
    /// For links that the key alone proves.
    private lazy var bareContext = try? TLSContext(server: nil, name: "link")
    private var settings: [PortTLS] = []
    let automatic = AutomaticCertificates()
    private var tickets: [SecretBytes] = []
    private var demands = ClientAuthorities()
    /// The ports for which the last bundle had CAs of clients.
    private var guarded: Set<CredentialOwner> = []
    /// Ports that demand client certificates since a reload whose bundle was lost. They refuse everybody until the next bundle.
    private var closed: Set<CredentialOwner> = []

    /// What the last bundle had for a port.
    private struct Port {
        /// It has the first file's certificate, and asks for any other during the handshake.
        let context: TLSContext
        var clientAuthorities: [UInt8]?
        var files: [FileCertificate] = []
        var index = CertificateIndex([])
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

    private static func portsWithClientAuthorities(_ config: ServerConfig) -> Set<CredentialOwner> {
        let own = PortSettings.table(config).filter { !$0.tls.clientAuthorities.isEmpty }
        let others = config.proxy.ports.withTLS.filter { !$0.tls.clientAuthorities.isEmpty }
        return Set(own.map { CredentialOwner(kind: $0.kind) } + others.map { CredentialOwner(kind: .tcp, number: $0.number) })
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
        return beginning(withFilesOf: CredentialOwner(kind: port))
    }

    private func beginning(withFilesOf owner: CredentialOwner) -> Beginning {
        guard !closed.contains(owner), let port = ports[owner], !port.files.isEmpty else { return .refused }
        return .secure(port.context)
    }

    /// Whether a handshake at the port may wait or be refused, depending on the name in the ClientHello.
    func isAutomatic(_ port: ListenerKind) -> Bool { settings[port.place].isAutomatic }

    /// Whether one of the port's certificate files serves the name. An expired file yields to a valid automatic certificate.
    func hasFile(for name: String, at port: ListenerKind) -> Bool {
        guard let index = ports[CredentialOwner(kind: port)]?.index else { return false }
        let now = Int64(SystemClock.unixSeconds)
        let exactEnd = index.latestEnd(of: name)
        if exactEnd ?? 0 > now { return true }
        guard let end = index.latestEnd(of: Wildcard.oneLabel(covering: name)) ?? exactEnd else { return false }
        return end > now || automatic.status(of: name).notAfter <= now
    }

    /// How a client of such a port begins. Nil: its certificate is being ordered.
    func beginning(_ port: ListenerKind, name asked: String?, mayWait: Bool) -> Beginning? {
        switch automaticChoice(for: asked, at: port, mayWait: mayWait) {
        case .ordering: return nil
        case .nothing: return beginning(port)
        case .certificate(let certificate):
            let owner = CredentialOwner(kind: port)
            guard settings[port.place].clientAuthorities.isEmpty || guarded.contains(owner) else { return .refused }
            guard parsed[certificate] != nil else { return .refused }
            // A bundle does not name a port that has no files at all.
            if ports[owner] == nil, let context = try? makeContext(owner, certificate: nil, clientAuthorities: nil) {
                context.setTicketKeys(tickets)
                ports[owner] = Port(context: context)
            }
            return ports[owner].map { .secure($0.context) } ?? .refused
        }
    }

    /// Files come before automatic certificates.
    private func automaticChoice(for asked: String?, at port: ListenerKind, mayWait: Bool) -> AutomaticCertificates.Choice {
        if asked == nil, ports[CredentialOwner(kind: port)]?.files.isEmpty == false { return .nothing }
        let name = asked ?? automatic.mainName
        return hasFile(for: name, at: port) ? .nothing : automatic.choice(for: name, mayWait: mayWait)
    }

    /// What a handshake offers. Empty: the port's first file.
    private func certificates(for name: String?, at owner: CredentialOwner) -> [ParsedCertificate] {
        let mayBeAutomatic = owner.kind != .tcp && isAutomatic(owner.kind)
        if mayBeAutomatic, case .certificate(let certificate) = automaticChoice(for: name, at: owner.kind, mayWait: false) {
            return parsed[certificate].map { [$0] } ?? []
        }
        guard let name, let port = ports[owner], port.files.count > 1 else { return [] }
        let positions = port.index.choice(for: name, at: Int64(SystemClock.unixSeconds))
        return positions == [0] ? [] : positions.compactMap { parsed[port.files[$0].certificate] }
    }

    /// How a connection begins at an entry of `proxy.ports` that terminates TLS.
    func beginning(_ port: TCPPortConfig) -> Beginning {
        beginning(withFilesOf: CredentialOwner(kind: .tcp, number: port.address.numbers.lowerBound))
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
    func take(_ bytes: Span<UInt8>) throws {
        let bundle = try IncomingBundle(bytes, known: knownFiles)
        var fresh: [CredentialOwner: Port] = [:]
        for (owner, material) in bundle.ports { fresh[owner] = try makePort(owner, material) }
        ports = fresh
        knownFiles = bundle.files
        tickets = bundle.tickets
        for port in ports.values { port.context.setTicketKeys(tickets) }
        guarded = Set(ports.filter { $0.value.clientAuthorities != nil }.keys)
        closed = []
        let hasSameNodes = bundle.nodes.map { nodeMaterial?.isSame(as: $0) == true } ?? false
        if !hasSameNodes { (nodeMaterial, nodeContext) = (bundle.nodes, nil) }
        let bundles = Dictionary(uniqueKeysWithValues: ports.map { ($0.key.contextName, $0.value.clientAuthorities) })
        for (name, authorities) in demands.replace(with: bundles.compactMapValues(\.self)) {
            engine.endClients(refusedBy: try TLSContext(server: nil, clientAuthorities: authorities, name: name))
        }
    }

    /// Parses nothing unless the port's first pair or its clients' CAs have changed.
    private func makePort(_ owner: CredentialOwner, _ material: IncomingBundle.Port) throws -> Port {
        let former = ports[owner]
        let first = material.files.first?.certificate
        let context: TLSContext
        if let former, former.files.first?.certificate === first, former.clientAuthorities == material.clientAuthorities {
            context = former.context
        } else {
            context = try makeContext(owner, certificate: first?.parse(), clientAuthorities: material.clientAuthorities)
        }
        let index = CertificateIndex(material.files.map(\.summary), after: former?.index)
        return Port(context: context, clientAuthorities: material.clientAuthorities, files: material.files, index: index)
    }

    private func makeContext(_ owner: CredentialOwner, certificate: ParsedCertificate?, clientAuthorities: [UInt8]?) throws -> TLSContext {
        // A session is resumed only under the same name, so a ticket of one port or role opens no other.
        let context = try TLSContext(server: certificate, clientAuthorities: clientAuthorities, name: owner.contextName)
        context.chooseCertificates { [unowned self] in certificates(for: $0, at: owner) }
        return context
    }
}
