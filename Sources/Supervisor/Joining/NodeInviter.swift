// `piko server invite-node`, the answer to `piko server join`, and `piko server new-keys`: who has the cluster's keys.

import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import PikoDocuments
import PikoFeatureSeam
import PikoGossip
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Lets other machines join a server that has a domain.
final class NodeInviter: NodeFeature, OperationSource {
    private typealias Turn = SettingsEditor.Turn

    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let editor: SettingsEditor
    private let shared: SharedSettings
    private let ledger: ReferenceLedger
    private let disconnects: DisconnectService
    private let cluster: () -> Cluster?
    private let steps: JoinSteps
    private var invitations = Invitations()
    private var refusals: UInt64 = 0
    private var keysDifferSince: UInt64?

    /// A digest of the token keys, by which a node notices that it has others.
    private static let digestKey = RecordKey(.settings, "token-keys")
    private static let peersMax = 16
    private static let namedTenantsMax = 20

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, editor: SettingsEditor, shared: SharedSettings, ledger: ReferenceLedger,
        disconnects: DisconnectService, cluster: @escaping () -> Cluster?
    ) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.editor = editor
        self.shared = shared
        self.ledger = ledger
        self.disconnects = disconnects
        self.cluster = cluster
        steps = JoinSteps(parts, shared: shared)
    }

    private var config: ServerConfig { lifecycle.setup.config }

    func start() {
        steps.start()
        parts.calls.guestSecrets = { [unowned self] in invitations.secrets }
        parts.calls.serveGuest = { [unowned self] secret, host, request, reply in
            do throws(ConfigError) {
                try answer(secret, JSONValue(document: request) ?? .null, from: host) { reply($0.documentBytes) }
            } catch {
                refusals += 1
                parts.log.warn(.cluster, "a machine could not join") { $0.field("err", error.message) }
                reply(JSONValue(fields: ["error": .string(error.message)]).documentBytes)
            }
        }
    }

    var operations: [Operation] { [editor.operation("invite-node", invite), editor.operation("new-keys", replaceKeys)] }

    var unfinishedWork: UnfinishedWork? { editor.isBusy ? .brief : nil }

    func render(into metrics: inout MetricsWriter) {
        metrics.counter("piko_cluster_joins_refused_total", "Refused joins with a token that this node has issued.", refusals)
    }

    var problems: [Problem] {
        let differs = keyCheck.differs(from: parts.records.value(Self.digestKey)) && !parts.records.peers.isEmpty
        keysDifferSince = differs ? keysDifferSince ?? StateFolder.now : nil
        let text = "agents.key or clients.key differs from the cluster's, so invites fail here; join this node again"
        return keysDifferSince.map { [Problem(.configuration, .critical, since: $0, text)] } ?? []
    }

    /// Leaves out only the files that are missing.
    private func readTokenKeys() throws(ConfigError) -> [String: [UInt8]] {
        var files: [String: [UInt8]] = [:]
        for name in JoinToken.tokenKeyNames {
            do throws(SystemError) {
                files[name] = try FileContents.readFile("\(config.stateFolder)/\(name)", bytesMax: 65_536)
            } catch {
                guard error.isMissingFile else { throw ConfigError("cannot read the server's keys: \(error); fix that and try again") }
            }
        }
        return files
    }

    private lazy var keyCheck = TokenKeyCheck(parts.state)

    // MARK: Inviting

    private func invite(_ request: NodeInviteRequest, _ turn: Turn) throws(ConfigError) {
        guard !config.server.domain.isEmpty, let cluster = cluster() else {
            throw ConfigError("only a server with --domain can invite nodes; other servers need cluster.join (docs/cluster-by-hand.md)")
        }
        if let refusal = parts.records.refusal { throw ConfigError(refusal.description) }
        if LocalCertificate(of: config) != nil {
            throw ConfigError("\(config.server.domain) has a certificate for this node only; a cluster needs acme or proxy.tls.cert")
        }
        let life = min(.milliseconds(request.milliseconds), JoinToken.lifeMax)
        var stored = try editor.read()
        let text = request.address ?? ""
        if !config.isAlone, text.isEmpty || [text, "\(text):\(cluster.gossipAddress.port)"].contains(cluster.machine.local.address.text) {
            return publish(try firstSettings(stored), life: life, turn)
        }
        guard config.isAlone || cluster.known.isEmpty && stored.hasClusterKey else {
            let known = cluster.machine.local.address.text
            throw ConfigError("--address: the cluster knows this node as \(known). To change its address, \(PathAdvice.newAddress)")
        }
        let address = try chooseAddress(text, stored, current: cluster.gossipAddress)
        stored.node = stored.node.removing(["cluster.gossip.advertise_addr", "proxy.advertise_addr"])
            .merging(address.settings(nodeID: cluster.id, proxy: config.proxy.bindAddress.settingText))
        let first = try firstSettings(stored)
        var files = [StoredSettings.nodeName: stored.node.yaml]
        // A node whose proxy port has one address stays there.
        let followsProxy = address.bound.host == AdvertisedAddresses.best(parts.ports.addresses(.proxy))?.host
        files[NodeAddress.Origin.fileName] = followsProxy && text.isEmpty ? [] : address.origin.bytes
        if config.isAlone { files[StoredSettings.clusterKeyName] = DomainState.newKey() }
        var sockets: GossipSockets?
        do throws(SystemError) {
            if address.bound != cluster.gossipAddress { sockets = try GossipSockets.open(address.bound) }
        } catch {
            throw ConfigError("cannot open the gossip port \(address.bound): \(error); choose another with --address IP:PORT")
        }
        try editor.reload(with: files, movesGossip: true) { [unowned self] failure in
            if let failure { return turn.fail(failure) }
            do throws(SystemError) {
                try cluster.restart(config, sockets.take())
            } catch {
                return turn.fail("cannot move the gossip port: \(error); restart the server")
            }
            publish(first, life: life, turn)
        }
    }

    private func chooseAddress(_ text: String, _ stored: StoredSettings, current: SocketAddress) throws(ConfigError) -> NodeAddress {
        let machine = SocketAddress.ofMachine
        var usual = AdvertisedAddresses.best(parts.ports.addresses(.proxy)) ?? OwnAddress.usual ?? current
        usual.port = current.port
        let address = try NodeAddress(text, usual: usual, machine: machine)
        guard stored.given["cluster.gossip.bind_addr"].isEmpty || address.bound == current else {
            throw ConfigError("cluster.gossip.bind_addr: keeps other machines out; remove it from the server's file and flags")
        }
        return address
    }

    /// The first node's settings become the cluster's. Nil later, when an outdated file of this node must not undo an `apply`.
    private func firstSettings(_ stored: StoredSettings) throws(ConfigError) -> SettingsBundle? {
        let current = try shared.current()
        guard parts.records.value(Self.digestKey) == nil || current.values["server.domain"].isEmpty else { return nil }
        try AppliedGuards.check(lifecycle.setup.config, stateFolder: stored.folder)
        let own = try stored.ownSharedPart()
        let bundle = try SettingsBundle(current.values.merging(own.values), files: current.files.merging(own.files) { $1 })
        try SharedKeys.checkSize(bundle)
        return bundle
    }

    private func publish(_ settings: SettingsBundle?, life: Duration, _ turn: Turn) {
        parts.records.ensureKey { [unowned self] result in
            if case .failure(let error) = result { return turn.fail(error.description) }
            var changes: [RecordChange]
            do throws(ConfigError) {
                changes = [.set(Self.digestKey, TokenKeyCheck.digest(of: try readTokenKeys()))]
                if let settings { changes += try ledger.sharing + shared.changes(to: settings) }
            } catch {
                return turn.fail(error.message)
            }
            guard settings != nil || cluster()?.known.isEmpty == true else { return issue(life, turn) }
            parts.records.write(changes) { [unowned self] outcome in
                if let refusal = outcome.refusal { turn.fail(refusal.description) } else { issue(life, turn) }
            }
        }
    }

    private func issue(_ life: Duration, _ turn: Turn) {
        turn.attempt { () throws(ConfigError) in
            let (token, flags) = (JoinToken(secret: Random.bytes(JoinToken.secretBytes)), try neededFlags())
            guard invitations.add(token.secret, life: life, now: parts.loop.now) else {
                throw ConfigError("\(Invitations.countMax) tokens are unused; use one, or wait until they expire")
            }
            let entry = AuditEntry(action: "node.invite", object: config.server.domain, detail: "for \(life.settingText)")
            parts.audit.note(entry, by: turn.caller)
            var invite = NodeInvite()
            invite.address = cluster()?.machine.local.address.text ?? ""
            invite.token = token.text
            invite.flags.json = .object(flags.map { JSONMember($0.name, .string($0.value)) })
            turn.finish(invite.json)
        }
    }

    private func neededFlags() throws(ConfigError) -> [FlagValue] {
        SharedKeys.neededFlags(own: try editor.read().own, shared: try shared.current().values)
    }

    // MARK: Joining

    /// Only a successful request without a step spends the token.
    private func answer(_ secret: [UInt8], _ request: JSONValue, from host: String, reply: @escaping (JSONValue) -> Void)
        throws(ConfigError)
    {
        if let refusal = invitations.refusal(of: secret, now: parts.loop.now) {
            throw ConfigError("\(refusal); get a new one with piko server invite-node")
        }
        let ahead = request.number("time") - Int64(StateFolder.now)
        guard abs(ahead) <= ClockWatch.differenceMax else {
            throw ConfigError("the new machine's clock is \(abs(ahead)) s \(ahead > 0 ? "ahead" : "behind"); synchronise both clocks")
        }
        let given = request["flags"]?.allStrings ?? []
        if let flag = try neededFlags().first(where: { !given.contains($0.name) }) {
            throw ConfigError("each node needs its own --\(flag.name); add that flag (the inviting node has \(flag.value))")
        }
        guard let cluster = cluster(), let recordsKey = parts.records.key, let clusterKey = config.cluster.gossip.secretKeys.first else {
            throw ConfigError("the node has lost its cluster key; run piko server invite-node again")
        }
        let peers = [cluster.machine.local.address.text] + cluster.activeNodes.compactMap { cluster.known[$0]?.address.text }
        if peers.contains(request.text("address")) {
            throw ConfigError("a running node has the address \(request.text("address")); choose another with --address")
        }
        if request["step"] != nil { return try steps.answer(request, from: host, in: cluster, reply: reply) }
        var files = try readTokenKeys()
        (files[StoredSettings.clusterKeyName], files[RecordsKey.fileName]) = (Array(clusterKey.utf8), Array(recordsKey.text.utf8))
        let settings = try shared.current()
        invitations.use(secret)
        parts.audit.note(action: "node.join", object: String(request.text("address").prefix(64)), author: "join token")
        let welcome = JSONValue(fields: [
            "settings": settings.json, "keys": .object(files.map { JSONMember($0.key, JSONValue(base64: $0.value)) }),
            "peers": JSONValue(strings: Array(peers.prefix(Self.peersMax))),
        ])
        reply(welcome)
    }

    // MARK: New keys

    /// Leaves the cluster with all its records. The new keys reach other machines only through `join`.
    private func replaceKeys(_: NoInput, _ turn: Turn) throws(ConfigError) {
        var stored = try editor.read()
        guard stored.hasClusterKey || config.isAlone else {
            throw ConfigError("this server's keys come from its own configuration; replace them there (docs/cluster-by-hand.md)")
        }
        var files = try readTokenKeys().mapValues { _ in DomainState.newKey() }
        let keyDigest = TokenKeyCheck.digest(of: files)
        if stored.hasClusterKey {
            stored.node = stored.node.removing(["cluster.join"])
            (files[StoredSettings.nodeName], files[StoredSettings.clusterKeyName]) = (stored.node.yaml, DomainState.newKey())
        }
        var answer = NewKeysAnswer()
        answer.nodes = cluster()?.activeNodes ?? []
        answer.secrets = try shared.current().values.secretKeys
        answer.tenantNames = config.upstream.tenants.filter { $0.source == .record }.prefix(Self.namedTenantsMax).map(\.id)
        answer.hasFileTenants = config.upstream.tenants.contains { $0.source == .file }
        answer.hasFleet = config.fleet.isEnabled
        invitations = Invitations()
        try editor.reload(with: files) { [unowned self] failure in
            if let failure { return turn.fail(failure) }
            if let reason = parts.records.replaceKey(RecordsKey(bytes: Random.bytes(32))) {
                return turn.fail("cannot replace the key of the records: \(reason); run the command again")
            }
            // Without new sockets, this can't fail.
            try? cluster()?.restart(config, nil)
            var order = DisconnectOrder(number: Random.number())
            order.needsCredential = true
            disconnects.carryOut(order)
            parts.audit.note(AuditEntry(action: "keys.replace", object: config.server.domain), by: turn.caller)
            // The other machine has seen the admin keys in use, and could make its own.
            let tombstones = parts.records.records(of: .adminKey).filter { !$0.isEnded }.map { RecordChange.end($0.key) }
            answer.tenants = parts.records.records(of: .tenant).count { !$0.isEnded }
            let removals = parts.records.roster.others.map { RecordChange.delete($0.key) }
            parts.records.write([.set(Self.digestKey, keyDigest)] + tombstones + removals, isBestEffort: true) { [disconnects] outcome in
                if let reason = outcome.refusal?.description ?? outcome.storageFailure {
                    return turn.fail("cannot revoke the admin keys: \(reason); run the command again")
                }
                disconnects.checkWorkers { isSilent in
                    if isSilent { answer.failure = DisconnectService.adviceOnSilentWorker(at: "this node") }
                    turn.finish(answer.json)
                }
            }
        }
    }
}
