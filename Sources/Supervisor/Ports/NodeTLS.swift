// TLS of a node: the files of certificates and keys are read here, by the only process that may, and handed to the workers in
// memory: when a worker starts, when a reload begins a generation, and when the files have changed. Nothing of a key is logged,
// and what is copied on the way is overwritten.
//
// The keys of tickets are made here, so that each worker opens what the others sealed. A new one comes every few hours; the ones
// before still open tickets for as long as a session may be resumed.

import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import PikoFeatureSeam
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry

extension NodeCredentials {
    fileprivate static let fileBytesMax = 8 << 20

    /// Reads the files, and finds out whether they can be used. Nil: no port speaks TLS.
    init?(reading config: ServerConfig, from snapshot: FileSnapshot? = nil) throws(ConfigError) {
        self.init()
        func read(_ path: String, bytesMax: Int) throws(SystemError) -> [UInt8] {
            if let snapshot { return try snapshot.read(path, bytesMax: bytesMax) }
            return try FileContents.read(path, bytesMax: bytesMax)
        }
        if config.acme.isEnabled, config.certificateFolder == nil {
            throw ConfigError("acme.accept_terms: certificates need a folder that survives restarts; set server.state_dir or acme.storage")
        }
        guard config.speaksTLS else { return nil }
        do throws(TLSFileError) {
            for (port, files) in config.securePorts { ports[port] = try files.read(read) }
            for port in config.proxy.ports.withTLS { tcpPorts[port.number] = try TLSServerFiles(port.setting, port.tls).read(read) }
            let own = try ownAuthorities(config, snapshot ?? FileSnapshot())
            nodes = try Self.readNodes(config.proxy.nodeTLS, alsoTrusting: own, read)
        } catch {
            throw ConfigError(error.description)
        }
    }

    /// The nodes of a domain share their certificates or their CA, which the system may not know.
    private func ownAuthorities(_ config: ServerConfig, _ snapshot: FileSnapshot) throws(TLSFileError) -> [UInt8] {
        guard !config.server.domain.isEmpty else { return [] }
        let roots = config.acme.isEnabled ? try Self.readIfPresent(config.acme.rootAuthorities, snapshot.read) : nil
        let files = (ports[.proxy]?.certificates.map(\.certificate) ?? []) + [roots ?? []]
        return files.filter { (try? TLSContext(clientTrusting: .authorities($0))) != nil }.flatMap { $0 + [0x0a] }
    }

    /// Nil if the file is missing or forbidden. A transient error is thrown, or the node would go on without these CAs.
    private static func readIfPresent(
        _ path: String, _ read: (_ path: String, _ bytesMax: Int) throws(SystemError) -> [UInt8]
    ) throws(TLSFileError) -> [UInt8]? {
        do throws(SystemError) {
            return try read(path, fileBytesMax)
        } catch {
            guard error.isTransient else { return nil }
            throw TLSFileError(description: "cannot read the CAs that verify other nodes: \(error); try again")
        }
    }

    private static func readNodes(
        _ tls: ClientTLS, alsoTrusting own: [UInt8], _ read: (_ path: String, _ bytesMax: Int) throws(SystemError) -> [UInt8]
    ) throws(TLSFileError) -> TLSClientMaterial? {
        let trustsSystem = tls.rootAuthorities.isEmpty && !tls.skipsVerification
        // `read` tries the authorities, and parsing the system's would stall the loop. They replace `.everyone` below.
        var files = TLSClientFiles(setting: "proxy.tls.client", trustsEveryone: tls.skipsVerification || trustsSystem)
        if !tls.certificate.isEmpty { files.pair = TLSFilePair(certificate: tls.certificate, key: tls.key) }
        files.rootAuthorities = tls.rootAuthorities
        var material = try files.read(read)
        guard trustsSystem else { return material }
        // A worker can't read the system's.
        for path in SystemAuthorities.paths {
            guard let bytes = try readIfPresent(path, read), !bytes.isEmpty else { continue }
            material.trust = .authorities(own + bytes)
            return material
        }
        material.trust = .authorities(own)
        return own.isEmpty ? nil : material
    }

    func isSame(as other: NodeCredentials) -> Bool {
        guard ports.count == other.ports.count, tcpPorts.count == other.tcpPorts.count,
            tcpPorts.allSatisfy({ other.tcpPorts[$0]?.isSame(as: $1) == true })
        else { return false }
        for (port, material) in ports {
            guard let old = other.ports[port], material.isSame(as: old) else { return false }
        }
        switch (nodes, other.nodes) {
        case (nil, nil): return true
        case (let left?, let right?): return left.isSame(as: right)
        default: return false
        }
    }

    /// The bytes of a memory file with all of it.
    private func room(_ tickets: [SecretBytes]) -> Int {
        func size(_ pair: TLSCertificate) -> Int { pair.certificate.count + pair.key.count + 2 * CredentialBundle.entryBytes }
        var total = tickets.reduce(0) { $0 + $1.count + CredentialBundle.entryBytes }
        total += tcpPorts.count * (CredentialBundle.entryBytes + 2)
        for material in Array(ports.values) + tcpPorts.values {
            total += material.certificates.reduce(0) { $0 + size($1) }
            total += (material.clientAuthorities?.count ?? 0) + CredentialBundle.entryBytes
        }
        if let nodes {
            if case .authorities(let bytes) = nodes.trust { total += bytes.count }
            total += CredentialBundle.entryBytes + (nodes.certificate.map(size) ?? 0)
        }
        return total
    }

    /// A memory file with all of it.
    func file(tickets: [SecretBytes], bytes count: inout UInt64) throws(SystemError) -> OwnedDescriptor {
        var buffer = ByteBuffer()
        CredentialBundle.makeRoom(room(tickets), in: &buffer)
        for key in tickets { key.withSpan { CredentialBundle.append(.ticketKey, $0, to: &buffer) } }
        func append(_ material: TLSServerMaterial, of port: ListenerKind) {
            for pair in material.certificates {
                CredentialBundle.append(.certificate, port: port, pair.certificate.span, to: &buffer)
                pair.key.withSpan { CredentialBundle.append(.key, port: port, $0, to: &buffer) }
            }
            if let authorities = material.clientAuthorities {
                CredentialBundle.append(.clientAuthorities, port: port, authorities.span, to: &buffer)
            }
        }
        for (port, material) in ports { append(material, of: port) }
        for (number, material) in tcpPorts {
            let bytes = [UInt8(truncatingIfNeeded: number), UInt8(number >> 8)]
            CredentialBundle.append(.tcpPort, bytes.span, to: &buffer)
            append(material, of: .tcp)
        }
        if let nodes {
            var authorities: [UInt8] = []
            if case .authorities(let bytes) = nodes.trust { authorities = bytes }
            CredentialBundle.append(.nodeAuthorities, authorities.span, to: &buffer)
            if let pair = nodes.certificate {
                CredentialBundle.append(.nodeCertificate, pair.certificate.span, to: &buffer)
                pair.key.withSpan { CredentialBundle.append(.nodeKey, $0, to: &buffer) }
            }
        }
        defer {
            var span = buffer.mutableSpan
            SecretBytes.wipe(&span)
        }
        count = UInt64(buffer.count)
        return try MemoryFile.make(name: "piko-credentials", holding: buffer.span)
    }
}

extension TLSServerFiles {
    fileprivate init(_ setting: String, _ tls: PortTLS) {
        let pairs = tls.pairs.map { TLSFilePair(certificate: $0.certificate, key: $0.key) }
        self.init(setting: setting, pairs: pairs, clientAuthorities: tls.clientAuthorities)
    }
}

extension ServerConfig {
    /// The ports that speak TLS, and their files.
    fileprivate var securePorts: [(ListenerKind, TLSServerFiles)] {
        PortSettings.table(self).filter(\.tls.isEnabled).map { ($0.kind, TLSServerFiles("\($0.kind.name).tls", $0.tls)) }
    }

    fileprivate var speaksTLS: Bool { !securePorts.isEmpty || !proxy.ports.withTLS.isEmpty }

    /// Every file of TLS.
    fileprivate var filesOfTLS: [String] {
        let files = securePorts.map(\.1) + proxy.ports.withTLS.map { TLSServerFiles($0.setting, $0.tls) }
        var paths = files.flatMap { $0.pairs.flatMap { [$0.certificate, $0.key] } + [$0.clientAuthorities] }
        paths += [proxy.nodeTLS.certificate, proxy.nodeTLS.key, proxy.nodeTLS.rootAuthorities]
        return paths.filter { !$0.isEmpty }
    }
}

/// The keys of tickets, and the watch over files that change.
final class NodeTLS {
    private let log: Logger
    private let lifecycle: Lifecycle
    private let processes: ProcessTable
    private var ticketKeys: [SecretBytes] = []
    private var rotation: CallbackTimer?
    private var watch: CallbackTimer?
    private let files: FileWatch

    /// Three keys live as long as a session may be resumed (`SESSION_SECONDS` of CTLS), and no longer than a day.
    private static let rotateEvery = Duration.seconds(6 * 3_600)
    private static let keysMax = 3
    private static let lookEvery = Duration.seconds(5)

    init(_ disk: Disk, log: Logger, lifecycle: Lifecycle, processes: ProcessTable) {
        self.log = log
        self.lifecycle = lifecycle
        self.processes = processes
        files = FileWatch(disk, bytesMax: NodeCredentials.fileBytesMax)
        addKey()
        rotation = CallbackTimer(disk.loop) { [unowned self] in rotate() }
        watch = CallbackTimer(disk.loop) { [unowned self] in look() }
    }

    /// From now on keys change, and files are watched.
    func start() {
        files.reset(to: WatchedFiles(known: lifecycle.setup.config.filesOfTLS.map { ($0, FileStamp(of: $0)) }))
        rotation?.schedule(after: Self.rotateEvery)
        watch?.schedule(after: Self.lookEvery)
    }

    func stop() {
        rotation?.cancel()
        watch?.cancel()
    }

    /// Gives a worker what its generation has.
    func give(_ setup: GenerationSetup, to process: WorkerProcess) {
        guard let credentials = setup.credentials else { return }
        do throws(SystemError) {
            var length: UInt64 = 0
            let file = try credentials.file(tickets: ticketKeys, bytes: &length)
            process.link.send(.credentials(bytes: length), taking: [file.take()])
        } catch {
            log.error(.server, "cannot hand certificates to a worker") { $0.field("err", error.description) }
            process.noteMissed(.credentials)
        }
    }

    private func giveAll() {
        guard !lifecycle.change.isUpgrade, !lifecycle.isFrozen else { return }
        for process in processes.workers where process.generation == lifecycle.machine.currentGeneration && process.link.hasGreeted {
            give(lifecycle.setup, to: process)
        }
    }

    private func addKey() {
        var bytes = Random.bytes(TLSContext.ticketKeyBytes)
        ticketKeys.insert(SecretBytes(taking: &bytes), at: 0)
        if ticketKeys.count > Self.keysMax { ticketKeys.removeLast() }
    }

    private func rotate() {
        addKey()
        giveAll()
        rotation?.schedule(after: Self.rotateEvery)
    }

    /// Reads the files again when one of them is another than before.
    private func look() {
        watch?.schedule(after: Self.lookEvery)
        guard lifecycle.change.isNone, !lifecycle.isFrozen, lifecycle.setup.config.speaksTLS else { return }
        let setup = lifecycle.setup
        let authorities = SystemAuthorities.paths + [setup.config.acme.rootAuthorities]
        // After a rollback that could not read them, there are no credentials. Other paths make the watch read everything again.
        let paths = setup.config.filesOfTLS + (setup.credentials == nil ? SystemAuthorities.paths : [])
        files.look(at: paths, with: authorities) { [unowned self] snapshot in
            // A reload may have read newer files meanwhile.
            guard lifecycle.change.isNone, !lifecycle.isFrozen, lifecycle.setup === setup else { return files.reset() }
            // The watch itself does not retry the authorities.
            if snapshot.files.values.contains(where: { $0.failure?.isTransient == true }) { files.reset() }
            use(snapshot)
        }
    }

    private func use(_ snapshot: FileSnapshot) {
        do throws(ConfigError) {
            guard let fresh = try NodeCredentials(reading: lifecycle.setup.config, from: snapshot) else { return }
            if let old = lifecycle.setup.credentials, fresh.isSame(as: old) { return }
            lifecycle.setups[lifecycle.machine.currentGeneration] = lifecycle.setup.with(credentials: fresh)
            giveAll()
            log.info(.server, "certificates read again")
        } catch {
            // A file was replaced and the other is about to be, most likely.
            log.warn(.server, "changed certificates can't be used; keeping the previous ones") { $0.field("err", error.message) }
        }
    }
}
