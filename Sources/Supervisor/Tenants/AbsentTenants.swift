// Keeps the names of the tenants that are not in effect here: they are blocked, their file has an error, or only another node has it.
// For that, each node tells the others of its files.

import PikoControl
import PikoFeatureSeam
import PikoGossip
import PikoJSON
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Works only with `server.domain`.
final class AbsentTenants: NodeFeature {
    /// The tenants that nobody may visit here because of another node's file, with the reason.
    private(set) var closed: [String: String] = [:]
    var closedChanged: () -> Void = {}
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let table: OwnerTable
    private let claims: () -> [Claim]
    private let endAgents: (DisconnectOrder) -> Void
    private let tenants: TenantStore
    private let formers: FormerTenants
    private var pages: [Int: [UInt8]] = [:]
    private var outdatedPages = Set(PeerFiles.pages)
    private var live: Set<String> = []
    private var peers: [PeerFiles] = []
    private var away: [PeerFiles] = []
    private var differingSince: UInt64?
    private var knownOwners: OwnerIndex?
    /// Those that the last look found. Records arrive in any order, so only a second look closes a tenant.
    private var suspects: Set<String> = []
    private lazy var comparer = CallbackTimer(parts.loop) { [unowned self] in compare() }
    private lazy var judge = CallbackTimer(parts.loop) { [unowned self] in closeCompetitors() }

    private static let lookInterval = Duration.milliseconds(250)
    /// How long a change may take to reach the files of all nodes before it is a problem.
    private static let rolloutSeconds: UInt64 = 10
    private static let problemsMax = 20

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, table: OwnerTable, tenants: TenantStore, formers: FormerTenants,
        claims: @escaping () -> [Claim], endAgents: @escaping (DisconnectOrder) -> Void
    ) {
        self.table = table
        self.claims = claims
        self.endAgents = endAgents
        self.parts = parts
        self.lifecycle = lifecycle
        self.tenants = tenants
        self.formers = formers
        table.absent = { [unowned self] in owners }
        formers.isDisputed = { [unowned self] in closed[$0] != nil }
        formers.filesChanged = { [unowned self] name in
            knownOwners = nil
            guard let name else { return }
            outdatedPages.insert(PeerFiles.page(of: name))
            comparer.schedule(after: .zero)
            if closed[name] != nil { disconnect(name) }
        }
    }

    /// The new file may be the other owner's, so the agents of the old one get no time to change their key.
    private func disconnect(_ tenant: String) {
        var order = DisconnectOrder(number: Random.number())
        order.tenant = tenant
        endAgents(order)
    }

    private var config: ServerConfig { lifecycle.setup.config }
    private var records: RecordStore { parts.records }

    private var owners: OwnerIndex {
        if let knownOwners { return knownOwners }
        var index = OwnerIndex()
        if config.server.domain.isEmpty { return index }
        for (name, outline) in away.flatMap(\.different) where formers.memory.entries[name] == nil {
            if !TenantIdentities.wasRemoved(name, keys: outline.keys.first, in: records.map) { index.insert(outline.owner(named: name)) }
        }
        for (name, outline) in peers.flatMap(\.different) { index.insert(outline.owner(named: name)) }
        for name in formers.missingFiles {
            if let outline = formers.memory.entries[name]?.outline { index.insert(outline.owner(named: name)) }
        }
        for tenant in tenants.stored.blocked { index.insert(Owner(tenant)) }
        knownOwners = index
        return index
    }

    /// A node whose file gives the name to another tenant.
    func node(withOtherThan tenant: TenantConfig) -> String? { peers.first { $0.hasOther(than: tenant, in: records.map) }?.node }

    func start() { recordsStateChanged() }

    func stop() { for timer in [comparer, judge] { timer.cancel() } }

    func configurationChanged() { judgeSoon() }

    func clusterChanged(_ event: ClusterEvent) { if case .note(.claim, _, _) = event { judgeSoon() } }

    func recordsChanged(_ keys: [RecordKey]) {
        let kinds: Set<RecordKind> = [.nodeTenants, .formerTenant, .endedTenantKeys, .replacedTenantKeys]
        if keys.contains(where: { kinds.contains($0.kind) }) { comparer.schedule(after: .zero) }
    }

    func recordsStateChanged() {
        let gone = exchange(&live, with: Set(records.peers)).subtracting(live)
        let known = Set((records.roster.others.map(\.id) + [records.nodeID]).flatMap { [$0, $0 + PeerFiles.awayMark] })
        let changes = records.records(of: .nodeTenants).flatMap { record -> [RecordChange] in
            let node = PeerFiles.node(of: record.key)
            guard let page = record.value else { return [] }
            guard known.contains(node) else { return [.delete(record.key)] }
            let awayKey = RecordKey(.nodeTenants, record.key.name + PeerFiles.awayMark)
            return gone.contains(node) ? [.set(awayKey, page), .delete(record.key)] : []
        }
        write(changes)
        comparer.schedule(after: .zero)
    }

    private func write(_ changes: [RecordChange]) {
        if !changes.isEmpty, records.progress != .catchingUp, !lifecycle.isFrozen { records.write(changes, isBestEffort: true) }
    }

    private func compare() {
        if config.server.domain.isEmpty { return }
        let others = records.roster.others.map(\.id)
        if !others.isEmpty || !pages.isEmpty { publish() }
        let unheard = others.filter { !live.contains($0) } + others.map { $0 + PeerFiles.awayMark }
        let writers = Set(records.records(of: .nodeTenants).filter { $0.value != nil }.map { PeerFiles.node(of: $0.key) })
        away = unheard.filter(writers.contains).map { PeerFiles(of: $0, in: records.map, own: pages) }
        peers = live.sorted().map { PeerFiles(of: $0, in: records.map, own: pages) }.filter { !$0.different.isEmpty || !$0.missing.isEmpty }
        differingSince = peers.isEmpty ? nil : differingSince ?? StateFolder.now
        knownOwners = nil
        judgeSoon()
    }

    private func publish() {
        let files = outdatedPages.isEmpty ? [:] : Dictionary(grouping: formers.memory.entries) { PeerFiles.page(of: $0.key) }
        for page in exchange(&outdatedPages, with: []) {
            let members = files[page]?.sorted { $0.key < $1.key }.map { JSONMember($0.key, $0.value.outline.json) }
            pages[page] = members.map { JSONValue.object($0).documentBytes }
        }
        let changes = PeerFiles.pages.compactMap { page -> RecordChange? in
            let key = PeerFiles.key(page: page, of: records.nodeID)
            if records.value(key) == pages[page] { return nil }
            return pages[page].map { .set(key, $0) } ?? .delete(key)
        }
        let outdated = PeerFiles.pages.map { PeerFiles.key(page: $0, of: records.nodeID + PeerFiles.awayMark) }
        write(changes + outdated.filter { records.value($0) != nil }.map(RecordChange.delete))
    }

    private func judgeSoon() {
        if !peers.isEmpty || !closed.isEmpty, !judge.isScheduled { judge.schedule(after: Self.lookInterval) }
    }

    private func closeCompetitors() {
        let users = table.names.with(tenants: OwnerIndex())
        let claims = claims()
        let found = peers.flatMap { $0.competitors(of: config.upstream.tenants, users, claims: claims, in: records.map) }
        let competitors = Dictionary(found) { first, _ in first }
        let confirmed = competitors.filter { suspects.contains($0.key) }
        suspects = Set(competitors.keys)
        if confirmed.count < competitors.count { judgeSoon() }
        if exchange(&closed, with: confirmed) != confirmed { closedChanged() }
    }

    var problems: [Problem] {
        guard let since = differingSince else { return [] }
        var texts = closed.map { "\(OwnerName.tenant($0.key).phrase) gets no visitors: \($0.value)" }.sorted()
        for peer in peers where StateFolder.now >= since + Self.rolloutSeconds {
            texts += peer.different.keys.sorted().map { "the file of tenant \"\($0)\" at node \(peer.node) is missing or different here" }
        }
        return texts.prefix(Self.problemsMax).map {
            Problem(.configuration, .warning, since: since, $0 + "; give all nodes the same files")
        }
    }
}
