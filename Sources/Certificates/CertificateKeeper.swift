// Automatic certificates: tells the schedule which names this node wants, and hands those that are due to the `Issuer`.
//
// Names come from the configuration and from agents that the server has admitted. Nothing that a client sends leads here.

import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import PikoFeatureSeam
import PikoHelperJobs
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoText

/// The node's part in ACME.
final class CertificateKeeper {
    typealias Demand = CertificateSchedule.Demand

    /// Nil while ACME is off.
    private(set) var cache: CertificateCache?
    private(set) var issuer: Issuer?
    private(set) lazy var solver = Solver(
        DNSSolver(parts.loop, log: parts.log, program: program), queue: DiskQueue(parts.state.disk), feed: feed, parts: parts)
    private(set) var names = CertificateNames(ServerConfig(), covered: [])
    /// The names of agents that can't have a certificate. They never reach the schedule or the storage.
    private(set) var uncertifiable: [String: Demand] = [:]
    private let parts: any FeatureParts
    private let claims: any FeatureClaims
    private let counters: Counters
    private let feed: CertificateFeed
    private let records: CertificateRecords
    private let turns: OrderTurns
    private var isRunning = false
    /// While true, no order or check starts. Running ones go on.
    var isPaused = false { didSet { if oldValue, !isPaused, cache != nil { planSoon() } } }
    /// The token of each endpoint, for names that are needed later than their agent connects.
    private var tokens: [String: UInt64] = [:]
    /// Whether a plan or a tick waits for the storage.
    private var (isPlanning, isTicking) = (false, false)
    private var ticks = 0
    private var earliestPlan = Instant(nanoseconds: 0)
    private lazy var planner = CallbackTimer(parts.loop) { [unowned self] in planWhenPossible() }
    private lazy var ticker = CallbackTimer(parts.loop) { [unowned self] in
        isTicking = true
        solver.queue.whenIdle { [unowned self] in tick() }
    }
    private lazy var surveyor = CallbackTimer(parts.loop) { [unowned self] in survey() }

    private static let demandsMax = 20_000
    /// Each start may write files, so a pass makes only a few before other work gets the storage.
    private static let startsMax = 4

    init(_ parts: any FeatureParts, claims: any FeatureClaims, records: CertificateRecords, counters: Counters) {
        self.parts = parts
        self.claims = claims
        self.counters = counters
        feed = CertificateFeed(parts: parts)
        (self.records, turns) = (records, OrderTurns(records))
        records.changed = { [unowned self] in recordsChanged($0) }
        solver.heard = { [unowned self] in heard($0, $1) }
    }

    var config: ServerConfig { parts.config }
    private var program: () -> HelperProcess.Program { { [parts] in parts.helperProgram } }

    var hasOwnChallenge: Bool { issuer?.jobs.values.contains(where: \.hasChallenge) ?? false }
    /// The same for the operator's names. Others can keep the CA waiting for theirs as often as they like.
    var hasOperatorsChallenge: Bool {
        issuer?.jobs.contains { $0.value.hasChallenge && names.configured[$0.key] == OrderLedger.operatorName } ?? false
    }
    /// Whether our name server has a record for any node's order. Unlike the workers, it stops for an upgrade.
    var servesChallengeOverDNS: Bool { !config.acme.dnsAddress.isEmpty && solver.hasDNSChallenge }

    // MARK: Life

    func start() {
        isRunning = true
        configurationChanged()
        // After an upgrade, the workers first have to repeat which endpoints are TCP or TLS.
        if cache != nil { surveyor.schedule(after: .seconds(3)) }
    }

    /// Another program takes over, or the node ends. Open orders stay in the storage.
    func stop() {
        isRunning = false
        for timer in [planner, ticker, surveyor] { timer.cancel() }
        issuer?.cancelAll()
        if !solver.queue.isStalled { issuer?.catchUp() }
        cache?.storage.close()
        solver.queue.finishIfPermitted()
        solver.dns.listen(at: "")
    }

    func configurationChanged() {
        guard isRunning, config.acme.isEnabled || cache != nil else { return }
        let files = parts.credentials?.ports[.proxy]?.certificates ?? []
        let former = names
        names = CertificateNames(config, covered: Set(files.flatMap(\.hostNames)))
        let root = config.acme.isEnabled ? config.certificateFolder : nil
        let isOtherKind = config.acme.storage.isEmpty != (cache?.storage is ReplicatedStorage)
        let isNew = isOtherKind || root != cache?.storage.root || config.acme.directory != cache?.storage.directory
        if isNew { open(root) }
        solver.configure(zones: names.zones, server: Wildcard.base(of: names.main))
        solver.dns.listen(at: config.acme.dnsAddress, isFiltered: config.server.isFiltered)
        guard let cache else { return }
        cache.schedule.rules = names
        feed.send(isNew ? allItems : [.init(kind: .main, name: names.main)])
        release(former.configured.keys.filter { !isWanted($0) })
        for name in names.configured.keys { cache.schedule.expect(name, now: .now) }
        cache.publish(names.configured.keys)
        if names.weeklyLimit != former.weeklyLimit { cache.schedule.retry() }
        if !surveyor.isScheduled { surveyor.schedule(after: .milliseconds(100)) }
        if !ticker.isScheduled, !isTicking { ticker.schedule(after: .zero) }
        planSoon()
    }

    private func open(_ root: String?) {
        issuer?.cancelAll()
        if cache != nil { feed.send([.init(kind: .noCertificates)]) }
        cache?.storage.close()
        (cache, issuer, uncertifiable, solver.folder, solver.shared) = (nil, nil, [:], "", nil)
        guard let root else { return }
        let storage: CertificateStorage
        if config.acme.storage.isEmpty {
            storage = ReplicatedStorage(root: root, directory: config.acme.directory, solver.queue, records, turns)
            solver.shared = SharedChallenges(records)
        } else {
            storage = CertificateStorage(root: root, directory: config.acme.directory, solver.queue)
        }
        let cache = CertificateCache(storage, rules: names, feed: feed, log: parts.log)
        let issuer = Issuer(parts, cache, solver, counters: counters, program: program)
        issuer.ended = { [unowned self] in jobEnded(isIssued: $0) }
        issuer.deferred = { [unowned self] name in if name.hasPrefix("*") { surveyIfWildcardFails() } }
        issuer.mayStart = { [unowned self] in isRunning && !isPaused }
        (self.cache, self.issuer, solver.folder) = (cache, issuer, storage.notesFolder)
    }

    private var allItems: [CertificateFeed.Item] {
        guard let cache else { return [] }
        return [.init(kind: .main, name: names.main)] + cache.schedule.names.keys.flatMap(cache.items) + solver.items
    }

    /// Sends everything to a new worker.
    func fill(_ process: WorkerProcess) { feed.send(allItems, to: process) }

    // MARK: Names

    /// Takes the names of a tunnel that has just asked to register.
    func registered(_ endpoint: String, tunnel: UInt64, at process: WorkerProcess) {
        guard let cache, parts.routes.contains(worker: process.worker, tunnel: tunnel) else { return }
        let fields = process.link.receivedFields
        // A pool of data connections registers too, without a token.
        if let token = fields.number(.tokenOwner), tokens.count < Self.demandsMax { tokens[endpoint] = token }
        let owner = CertificateNames.owner(of: endpoint, token: fields.number(.tokenOwner) ?? tokens[endpoint] ?? 0)
        let usual = names.hosts(ofEndpoint: endpoint)
        let claimed = fields.lines(.offers).first.flatMap(OfferLine.init)?.offer.offer.hosts ?? []
        for host in usual { demand(host, Demand(endpoint: endpoint, owner: owner, isClaimed: false)) }
        for host in claimed { demand(host, Demand(endpoint: endpoint, owner: owner, isClaimed: true)) }
        cache.publish(usual + claimed)
    }

    private func demand(_ host: String, _ demand: Demand) {
        guard let cache, isPresent(host, demand), !names.isCovered(host), !cache.schedule.isBelowWildcard(host, now: .now) else { return }
        guard let name = ACMEConfig.certificateName(host) else {
            if uncertifiable.count < Self.demandsMax { uncertifiable[host] = demand }
            return
        }
        guard cache.schedule.demands[name] != nil || cache.schedule.demands.count < Self.demandsMax else {
            return counters.count(CertificateCounter.namesIgnored)
        }
        cache.schedule.demands[name] = demand
        cache.schedule.expect(name, now: .now)
        planSoon()
    }

    /// Whether an HTTP agent of this node still has the name.
    func isPresent(_ name: String, _ demand: Demand) -> Bool {
        guard parts.routes.localCount(demand.endpoint) > 0, claims.isHTTP(endpoint: demand.endpoint) else { return false }
        return !demand.isClaimed || claims.isClaimedLocally(host: name)
    }

    func isWanted(_ name: String) -> Bool {
        guard let cache, cache.schedule.owner(of: name, now: .now) != nil else { return false }
        return names.configured[name] != nil || cache.schedule.demands[name].map { isPresent(name, $0) } ?? false
    }

    private func release(_ unwanted: [String]) {
        for name in unwanted {
            cache?.schedule.demands[name] = nil
            cache?.schedule.release(name)
        }
        cache?.publish(unwanted)
    }

    /// Builds the demands anew from the connected agents.
    private func survey() {
        guard let cache else { return }
        let former = cache.schedule.demands
        (cache.schedule.demands, uncertifiable) = ([:], [:])
        func add(_ host: String, _ endpoint: String, token: UInt64, isClaimed: Bool) {
            let owner = former[host]?.owner ?? CertificateNames.owner(of: endpoint, token: token)
            demand(host, Demand(endpoint: endpoint, owner: owner, isClaimed: isClaimed))
        }
        for endpoint in parts.routes.localEndpoints {
            for host in names.hosts(ofEndpoint: endpoint) { add(host, endpoint, token: tokens[endpoint] ?? 0, isClaimed: false) }
        }
        for claim in claims.localHosts { add(claim.host, claim.endpoint, token: claim.token, isClaimed: true) }
        cache.publish(cache.schedule.demands.keys)
        release(former.keys.filter { !isWanted($0) })
    }

    // MARK: Work

    private func planSoon() { if isRunning { planner.schedule(at: earliestPlan) } }

    private func planWhenPossible() {
        guard !isPlanning else { return }
        // A node that is starting or draining could not answer challenges.
        guard parts.isServing else { return planner.schedule(after: .milliseconds(100)) }
        if cache?.storage.isBusy == true { return planner.schedule(after: .milliseconds(10)) }
        isPlanning = true
        solver.queue.whenIdle { [unowned self] in
            isPlanning = false
            if isRunning, !isPaused { plan() }
        }
    }

    private func plan() {
        guard let cache, let issuer else { return }
        let (now, begin) = (UnixTime.now, SystemClock.now)
        let (due, wake) = cache.schedule.plan(now: now)
        var starts = 0
        var unwanted: [String] = []
        for name in due where starts < Self.startsMax && cache.schedule.hasRoom(for: name, now: now) {
            guard isWanted(name) else {
                unwanted.append(name)
                continue
            }
            issuer.begin(name, config.acme, now: now)
            if name.hasPrefix("*") { surveyIfWildcardFails() }
            starts += 1
            if cache.storage.isBusy { break }
        }
        release(unwanted)
        // With many names, planning takes at most a fifth of the supervisor's time.
        let end = SystemClock.now
        earliestPlan = end + max((end - begin) * 4, .milliseconds(10))
        let idle: Duration = starts > 0 ? .zero : wake - now
        planner.schedule(at: max(end + idle, earliestPlan))
    }

    private func jobEnded(isIssued: Bool) {
        cache?.prune(now: .now, isClockConfirmed: isIssued)
        if !isIssued { surveyIfWildcardFails() }
        planSoon()
    }

    private func surveyIfWildcardFails() {
        let fails = names.zones.contains { cache?.schedule.isBelowWildcard("x.\($0)", now: .now) == false }
        if fails, !surveyor.isScheduled { surveyor.schedule(after: .seconds(1)) }
    }

    private func tick() {
        isTicking = false
        guard isRunning, let cache, let issuer else { return }
        if !cache.storage.isPrepared { cache.storage.prepare { _ in } }
        solver.adoptShared()
        if cache.storage.isPrepared { solver.poll(now: parts.loop.now) }
        cache.sweep(now: parts.loop.now) { [unowned self] in planSoon() }
        ticks += 1
        if ticks % 10 == 0 { issuer.catchUp() }
        if ticks % 100 == 0 {
            tokens = tokens.filter { parts.routes.localCount($0.key) > 0 }
            uncertifiable = uncertifiable.filter { isPresent($0.key, $0.value) }
            release(cache.schedule.demands.keys.filter { !isWanted($0) })
        }
        ticker.schedule(after: solver.peers.isEmpty ? .seconds(1) : .milliseconds(200))
    }

    private func heard(_ news: Solver.News, _ name: String) {
        cache?.storage.fetch([name]) { [unowned self] in follow(news, name) }
    }

    private func follow(_ news: Solver.News, _ name: String) {
        guard let cache, cache.schedule.running[name] == nil else { return }
        cache.reload(name)
        cache.schedule.changedElsewhere(name, isOrdering: news == .ordering, now: .now)
        cache.publish([name])
        if name.hasPrefix("*") { surveyIfWildcardFails() }
        planSoon()
    }

    private func recordsChanged(_ keys: [String]) {
        guard isRunning, let cache, let storage = cache.storage as? ReplicatedStorage else { return }
        solver.shared?.changed(keys.filter { $0.hasPrefix(SharedChallenges.prefix) })
        solver.adoptShared()
        let changed = storage.adopt(keys)
        if changed.isEmpty { return }
        cache.adopt(changed, now: .now)
        if changed.contains(where: { $0.hasPrefix("*") }) { surveyIfWildcardFails() }
        planSoon()
    }

    /// Repeats failed orders without the rest of their pause.
    func retry() {
        cache?.schedule.retry()
        planSoon()
    }
}
