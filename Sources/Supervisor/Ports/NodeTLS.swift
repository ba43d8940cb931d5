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
import PikoText
import Synchronization

extension NodeCredentials {
    fileprivate static let fileBytesMax = 8 << 20
    /// The watch over the files, a reload and an `apply` all read every pair, and must parse only those that have changed.
    private static let checked = Mutex(CheckedCertificates())

    /// Reads the files, and finds out whether they can be used. Nil: no port speaks TLS.
    init?(reading config: ServerConfig, listedIn list: TLSFileList? = nil, from snapshot: FileSnapshot? = nil) throws(ConfigError) {
        self.init()
        func read(_ path: String, bytesMax: Int) throws(SystemError) -> [UInt8] {
            if let snapshot { return try snapshot.read(path, bytesMax: bytesMax) }
            return try FileContents.read(path, bytesMax: bytesMax)
        }
        if config.acme.isEnabled, config.certificateFolder == nil {
            throw ConfigError("acme.accept_terms: certificates need a folder that survives restarts; set server.state_dir or acme.storage")
        }
        let list = list ?? TLSFileList(config)
        guard list.speaksTLS else { return nil }
        var known = Self.checked.withLock { $0 }
        defer {
            known.forgetUnused()
            Self.checked.withLock { [known] in $0 = known }
        }
        do throws(TLSFileError) {
            for (port, files) in list.ports {
                // With a domain, the upstream port has all the pairs of the proxy port.
                let twin = list.ports.first { $0.files.pairs == files.pairs }.flatMap { ports[$0.kind] }
                var unread = files
                if twin != nil { unread.pairs = [] }
                var material = try unread.read(read, known: &known)
                if let twin { material.certificates = twin.certificates }
                ports[port] = material
            }
            for (number, files) in list.tcpPorts { tcpPorts[number] = try files.read(read, known: &known) }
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
        let usableRoots = [roots ?? []].filter { (try? TLSContext(clientTrusting: .authorities($0))) != nil }
        // A node shows another one either its default certificate or one for the nodes' name. Workers parse all that they trust.
        let nodeName = config.proxy.nodeTLS.serverName.lowercased()
        let nodeNames = [nodeName, Wildcard.oneLabel(covering: nodeName)]
        let all = ports[.proxy]?.certificates ?? []
        let shown = Array(all.prefix(1)) + all.dropFirst().filter { $0.hostNames.contains(where: nodeNames.contains) }
        return (shown.map(\.pair.certificate) + usableRoots).flatMap { $0 + [0x0a] }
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
    private lazy var list = TLSFileList(lifecycle.setup.config)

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
        files.reset(to: WatchedFiles(known: list.paths.map { ($0, FileStamp(of: $0)) }))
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
            let known = PreviousRelease.needsWholeBundles(workerVersion: process.version) ? nil : process.knownCertificates
            let bundle = OutgoingBundle(credentials, tickets: ticketKeys, known: known)
            var length: UInt64 = 0
            let file = try bundle.file(bytes: &length)
            process.knownCertificates = bundle.certificates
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
        guard lifecycle.change.isNone, !lifecycle.isFrozen else { return }
        let setup = lifecycle.setup
        list = list.updated(for: setup.config)
        guard list.speaksTLS else { return }
        let authorities = SystemAuthorities.paths + [setup.config.acme.rootAuthorities]
        // After a rollback that could not read them, there are no credentials. Other paths make the watch read everything again.
        let paths = list.paths + (setup.credentials == nil ? SystemAuthorities.paths : [])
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
            list = list.updated(for: lifecycle.setup.config)
            guard let fresh = try NodeCredentials(reading: lifecycle.setup.config, listedIn: list, from: snapshot) else { return }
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
