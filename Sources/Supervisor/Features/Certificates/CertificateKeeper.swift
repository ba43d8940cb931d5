// Automatic certificates: decides which names this node wants, and hands those that are due to the `OrderDesk`.
//
// Names come from the configuration and from agents that the server has admitted. Nothing that a client sends leads here.

import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import PikoGossip
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// The node's part in ACME.
final class CertificateKeeper {
    /// A name that an agent of this node has brought.
    private struct Brought {
        let endpoint: String
        let owner: String
        let isClaimed: Bool
    }

    /// Nil while ACME is off.
    private(set) var table: CertificateTable?
    private(set) var desk: OrderDesk?
    private(set) lazy var board = ChallengeBoard(
        ChallengeDNS(parts.loop, log: parts.log, program: program), gate: StorageGate(parts.loop), feed: feed, registry: registry)
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let registry: Registry
    private let leases: LeaseKeeper
    private let counters: Counters
    private let feed: CertificateFeed
    private var names = CertificateNames(ServerConfig(), covered: [])
    private var brought: [String: Brought] = [:]
    private var isRunning = false
    /// While true, no order or check starts. Running ones go on.
    var isPaused = false { didSet { if oldValue, !isPaused, table != nil { planSoon() } } }
    /// The token of each endpoint, for names that are brought later than their agent.
    private var tokens: [String: UInt64] = [:]
    /// Whether a plan or a tick waits for the storage.
    private var (isPlanning, isTicking) = (false, false)
    private var ticks = 0
    private var earliestPlan = Instant(nanoseconds: 0)
    private lazy var planner = CallbackTimer(parts.loop) { [unowned self] in planWhenPossible() }
    private lazy var ticker = CallbackTimer(parts.loop) { [unowned self] in
        isTicking = true
        board.gate.pass { [unowned self] in tick() }
    }
    private lazy var surveyor = CallbackTimer(parts.loop) { [unowned self] in survey() }

    static let broughtMax = 20_000
    /// Each start may write files, so a pass makes only a few before the loop goes on.
    private static let startsMax = 4

    init(_ parts: NodeParts, lifecycle: Lifecycle, registry: Registry, leases: LeaseKeeper, counters: Counters) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.registry = registry
        self.leases = leases
        self.counters = counters
        feed = CertificateFeed(processes: registry.processes, log: parts.log)
        board.heard = { [unowned self] in heard($0, $1) }
    }

    var config: ServerConfig { lifecycle.setup.config }
    private var now: Int64 { Int64(OrderDesk.clock) }
    private var program: () -> HelperProcess.Program { { [unowned self] in ("\(parts.folder)/piko", registry.processes.confinement.user) } }

    var hasOwnChallenge: Bool { desk?.runs.values.contains(where: \.hasChallenge) ?? false }
    /// The same for the operator's names. Others can keep the CA waiting for theirs as often as they like.
    var hasOperatorsChallenge: Bool {
        desk?.runs.contains { $0.value.hasChallenge && names.configured[$0.key] == OrderLedger.operatorName } ?? false
    }
    /// Whether our name server has a record for any node's order. Unlike the workers, it stops for an upgrade.
    var servesChallengeOverDNS: Bool { !config.acme.dnsAddress.isEmpty && board.hasDNSChallenge }

    // MARK: Life

    func start() {
        isRunning = true
        configurationChanged()
        // After an upgrade, the workers first have to repeat which endpoints are TCP or TLS.
        if table != nil { surveyor.schedule(after: .seconds(3)) }
    }

    /// Another program takes over, or the node ends. Open orders stay in the storage.
    func stop() {
        isRunning = false
        for timer in [planner, ticker, surveyor] { timer.cancel() }
        desk?.cancelAll()
        if !board.gate.isStalled { desk?.catchUp() }
        board.dns.listen(at: "")
    }

    func configurationChanged() {
        guard isRunning, config.acme.isEnabled || table != nil else { return }
        let files = lifecycle.setup.credentials?.ports[.proxy]?.certificates ?? []
        let former = names
        names = CertificateNames(config, covered: Set(files.flatMap(\.hostNames)))
        let root = config.acme.isEnabled ? config.certificateFolder : nil
        let isNew = root != table?.storage.root || config.acme.directory != table?.storage.directory
        if isNew { open(root) }
        board.dns.listen(at: config.acme.dnsAddress, isFiltered: config.server.isFiltered)
        board.configure(zones: names.zones, server: CertificateNames.host(of: names.main))
        guard let table else { return }
        for name in former.configured.keys where !isWanted(name) { table.release(name) }
        let added = names.configured.keys.flatMap(expect)
        feed.send(isNew ? allItems : [.init(kind: .main, name: names.main)] + added)
        if !surveyor.isScheduled { surveyor.schedule(after: .milliseconds(100)) }
        if !ticker.isScheduled, !isTicking { ticker.schedule(after: .zero) }
        planSoon()
    }

    private func open(_ root: String?) {
        desk?.cancelAll()
        if table != nil { feed.send([.init(kind: .noCertificates)]) }
        (table, desk, board.gate.folder) = (nil, nil, "")
        guard let root else { return brought = [:] }
        let table = CertificateTable(CertificateStorage(root: root, directory: config.acme.directory), feed: feed, log: parts.log)
        let desk = OrderDesk(parts, table, board, counters: counters, program: program)
        desk.ended = { [unowned self] in runEnded(isIssued: $0) }
        (self.table, self.desk, board.gate.folder) = (table, desk, table.storage.notesFolder)
    }

    private var allItems: [CertificateFeed.Item] {
        guard let table else { return [] }
        return [.init(kind: .main, name: names.main)] + table.names.keys.flatMap(table.items) + board.items
    }

    /// Sends everything to a new worker.
    func fill(_ process: WorkerProcess) { feed.send(allItems, to: process) }

    // MARK: Names

    /// Takes the names of a tunnel that has just asked to register.
    func registered(_ endpoint: String, tunnel: UInt64, at process: WorkerProcess) {
        guard table != nil, registry.routes.contains(worker: process.worker, tunnel: tunnel) else { return }
        let fields = process.link.receivedFields
        // A pool of data connections registers too, without a token.
        if let token = fields.number(.tokenOwner), tokens.count < Self.broughtMax { tokens[endpoint] = token }
        let owner = CertificateNames.owner(of: endpoint, token: fields.number(.tokenOwner) ?? tokens[endpoint] ?? 0)
        let hosts = fields.lines(.offers).first.flatMap(OfferLine.init)?.offer.offer.hosts ?? []
        var items = names.name(of: endpoint).map { bring($0, Brought(endpoint: endpoint, owner: owner, isClaimed: false)) } ?? []
        for host in hosts.compactMap(names.usable) { items += bring(host, Brought(endpoint: endpoint, owner: owner, isClaimed: true)) }
        feed.send(items)
    }

    private func bring(_ name: String, _ source: Brought) -> [CertificateFeed.Item] {
        guard isPresent(name, source), !isBelowWildcard(name) else { return [] }
        guard brought[name] != nil || brought.count < Self.broughtMax else {
            counters.count(CertificateCounter.namesIgnored)
            return []
        }
        brought[name] = source
        planSoon()
        return expect(name)
    }

    /// Makes handshakes wait if an order is about to start.
    private func expect(_ name: String) -> [CertificateFeed.Item] {
        guard let table, !isBelowWildcard(name) else { return [] }
        let entry = table[name]
        guard !entry.isValid(at: now), entry.orderingUntil < now + 10, entry.hindrance == nil, entry.next(at: now).at <= now + 5 else {
            return []
        }
        table[name].orderingUntil = now + 60
        return table.items(of: name)
    }

    /// Whether an HTTP agent of this node still has the name.
    private func isPresent(_ name: String, _ source: Brought) -> Bool {
        guard registry.routes.localCount(source.endpoint) > 0, leases.facts.kind(of: ExactName(source.endpoint)) == nil else {
            return false
        }
        guard source.isClaimed else { return true }
        return leases.facts.local[.use(.host(name))] != nil
    }

    /// While the wildcard has no certificate, names keep their own. If it fails twice, new names get their own too.
    private func isBelowWildcard(_ name: String) -> Bool {
        let wildcard = CertificateNames.wildcard(of: name)
        guard wildcard != name, names.configured[wildcard] != nil, let entry = table?[wildcard] else { return false }
        return entry.isValid(at: now) || entry.record.rejections < 2 && table?.names[name]?.certificate == nil
    }

    private func owner(of name: String) -> String? {
        guard !isBelowWildcard(name) else { return nil }
        return names.configured[name] ?? brought[name].flatMap { isPresent(name, $0) ? $0.owner : nil }
    }

    func isWanted(_ name: String) -> Bool { owner(of: name) != nil }

    /// Builds the list of brought names anew from the connected agents.
    private func survey() {
        let former = brought
        var items: [CertificateFeed.Item] = []
        brought = [:]
        func add(_ name: String?, _ endpoint: String, token: UInt64, isClaimed: Bool) {
            guard let name else { return }
            let owner = former[name]?.owner ?? CertificateNames.owner(of: endpoint, token: token)
            items += bring(name, Brought(endpoint: endpoint, owner: owner, isClaimed: isClaimed))
        }
        for (endpoint, _) in registry.routes.localCounts {
            add(names.name(of: endpoint), endpoint, token: tokens[endpoint] ?? 0, isClaimed: false)
        }
        for case .use(.host(let host)) in leases.facts.local.keys {
            if let lease = leases.store.book[.host(host)] {
                add(names.usable(host), lease.endpoint.text, token: lease.holder, isClaimed: true)
            }
        }
        feed.send(items)
        for name in former.keys where !isWanted(name) && desk?.runs[name] == nil { table?.release(name) }
    }

    // MARK: Work

    private func planSoon() { if isRunning { planner.schedule(at: earliestPlan) } }

    private func planWhenPossible() {
        guard !isPlanning else { return }
        // A node that is starting or draining could not answer challenges.
        guard lifecycle.machine.isServing else { return planner.schedule(after: .milliseconds(100)) }
        isPlanning = true
        board.gate.pass { [unowned self] in
            isPlanning = false
            if isRunning, !isPaused { plan() }
        }
    }

    /// Starts what is due: renewals first, then new names, then checks.
    private func plan() {
        guard let table, let desk else { return }
        let (clock, now, begin) = (OrderDesk.clock, now, SystemClock.now)
        var wake = clock + 30
        var due: [(rank: Int, at: Int64, name: String)] = []
        for name in [Array(names.configured.keys), brought.keys.filter { names.configured[$0] == nil }].joined()
        where desk.runs[name] == nil {
            let entry = table[name]
            let next = entry.next(at: now)
            let held = max(entry.heldUntil, desk.pausedUntil, begin) - begin
            let start = max(Double(next.at), clock + held.seconds)
            if start > clock {
                wake = min(wake, start)
            } else if desk.hasRoom(for: next.task) {
                // Visitors may be waiting for a name that an agent has just brought.
                let rank = entry.isValid(at: now) || name == names.main ? 0 : brought[name] != nil ? 1 : 2
                due.append((next.task == .check ? 3 : rank, next.at, name))
            }
        }
        var starts = 0
        for (rank, _, name) in due.sorted(by: <) where desk.hasRoom(for: rank == 3 ? .check : .order) {
            guard let owner = owner(of: name) else {
                if brought.removeValue(forKey: name) != nil { table.release(name) }
                continue
            }
            desk.begin(name, owner: owner, config.acme, names)
            (starts, wake) = (starts + 1, clock)
            if starts == Self.startsMax { break }
        }
        // With many names, planning takes at most a fifth of the supervisor's time.
        let end = SystemClock.now
        earliestPlan = end + max((end - begin) * 4, .milliseconds(10))
        planner.schedule(at: max(end + .seconds(wake - clock), earliestPlan))
    }

    private func runEnded(isIssued: Bool) {
        table?.prune(now: now, isClockConfirmed: isIssued, isWanted: isWanted)
        if !isIssued { surveyIfWildcardFails() }
        planSoon()
    }

    private func surveyIfWildcardFails() {
        let fails = names.zones.contains { !isBelowWildcard("x.\($0)") }
        if fails, !surveyor.isScheduled { surveyor.schedule(after: .seconds(1)) }
    }

    private func tick() {
        isTicking = false
        guard isRunning, let table, let desk else { return }
        if !table.storage.isPrepared { try? table.storage.prepare() }
        if table.storage.isPrepared { board.poll(now: parts.loop.now) }
        if table.sweep(now: parts.loop.now, skipping: { desk.runs[$0] != nil }) { planSoon() }
        ticks += 1
        if ticks % 10 == 0 { desk.catchUp() }
        if ticks % 100 == 0 {
            tokens = tokens.filter { registry.routes.localCount($0.key) > 0 }
            for name in brought.keys where !isWanted(name) && desk.runs[name] == nil {
                brought[name] = nil
                table.release(name)
            }
        }
        ticker.schedule(after: board.peers.isEmpty ? .seconds(1) : .milliseconds(200))
    }

    private func heard(_ news: ChallengeBoard.News, _ name: String) {
        guard let table, desk?.runs[name] == nil else { return }
        table.reload(name)
        let entry = table[name]
        // Notes of one second have no order, so the record decides.
        let isOrdering = entry.record.attempt.isEmpty ? entry.next(at: now).at <= now + 2 : news == .ordering || entry.record.failures == 0
        table.setOrdering(name, until: isOrdering && !entry.isValid(at: now) ? now + 60 : 0)
        if name.hasPrefix("*") { surveyIfWildcardFails() }
        planSoon()
    }

    /// Repeats failed orders without the rest of their pause.
    func retry() {
        guard let table else { return }
        for name in Array(table.names.keys) { (table[name].skipsPause, table[name].heldUntil) = (true, parts.loop.now) }
        planSoon()
    }
}

extension ServerConfig {
    /// Nil if there is no place for automatic certificates.
    var certificateFolder: String? { !acme.storage.isEmpty ? acme.storage : stateFolder.isEmpty ? nil : "\(stateFolder)/acme" }
}
