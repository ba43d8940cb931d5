// Answers agents' claims, takes them away again, and keeps every worker's table of hosts, ports and kinds up to date.
//
// Workers know what each tunnel has claimed, and repeat it after an upgrade. So the handover state holds nothing about claims.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoGossip
import PikoJSON
import PikoOwners
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// The node's part in claims of hosts and ports.
final class ClaimKeeper: NodeFeature, OperationSource {
    /// What one tunnel has announced and been granted.
    private struct Holding {
        let endpoint: ExactName
        let kind: EndpointKind?
        let names: [ClaimName]
        /// Whether the answer to its agent waits for the disk.
        var isWaiting = false

        var facts: [AgentFact] { names.map(AgentFact.use) + (kind == .http ? [] : kind.map { [.kind(endpoint, $0)] } ?? []) }
    }

    let store: ClaimStore
    private let restored: RestoredClaims
    private let owners: OwnerTable
    private(set) var facts = AgentFacts()
    private let loop: Loop
    private let log: Logger
    private let counters: Counters
    private let lifecycle: Lifecycle
    private let registry: Registry
    private let cluster: () -> Cluster?
    private var holdings: [UInt32: [UInt64: Holding]] = [:]
    private var knownPolicy: ClaimPolicy?
    /// The version of the record of tenants' names that the policy has.
    /// The record of the names that tenants' files own, and the one that `knownPolicy` was made with.
    var tenantNames: () -> [UInt8]? = { nil }
    var routeReports: () -> (OwnedRoute) -> RouteReport = { { RouteReport($0) { _ in nil } } }
    private var knownNames: [UInt8]?
    /// Names that workers have to be told about.
    private var changedNames: Set<ClaimName> = []
    /// Whether a claim has changed hands, so that a tunnel may have lost it.
    private var hasLosses = false
    /// The grant times of lost claims whose streams have been ended. A later change of the user must not end its new streams.
    private var disconnected: [ClaimName: UInt64] = [:]
    private var hasKey = false
    /// Ends agents at this node, with the streams that they carry.
    var disconnect: (DisconnectOrder) -> Void = { _ in }
    var hasEndedTenant: (Claim) -> Bool = { _ in false }
    private lazy var flusher = CallbackTimer(loop) { [unowned self] in flush() }
    private lazy var fader = CallbackTimer(loop) { [unowned self] in fade() }
    private lazy var ticker = CallbackTimer(loop) { [unowned self] in tick() }
    private lazy var settler = CallbackTimer(loop) { [unowned self] in settle() }

    /// The source of the facts that this node published before an upgrade, until the workers have repeated theirs.
    private static let formerSelf = ""

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, registry: Registry, owners: OwnerTable, counters: Counters,
        cluster: @escaping () -> Cluster?
    ) {
        loop = parts.loop
        log = parts.log
        self.counters = counters
        self.lifecycle = lifecycle
        self.registry = registry
        self.cluster = cluster
        store = ClaimStore(in: parts.state, cluster: cluster)
        restored = RestoredClaims(parts, store: store)
        self.owners = owners
        owners.usersChanged = { [unowned self] in usersChanged($0) }
        store.changed = { [unowned self] change in
            guard change.isLoss || change.old?.granted != change.new?.granted else { return }
            changedNames.insert(change.name)
            hasLosses = hasLosses || change.isLoss
            flushSoon()
        }
    }

    var config: ServerConfig { lifecycle.setup.config }

    /// Made when it is first needed: most servers have no claims.
    var policy: ClaimPolicy {
        if let knownPolicy { return knownPolicy.with(owners.index.held) }
        knownNames = tenantNames()
        let record = config.upstream.tenantsFolder.isEmpty ? nil : knownNames
        var policy = ClaimPolicy(config, owners: lifecycle.setup.owners, recorded: TenantFileLedger(record: record ?? []))
        policy.claimant = { [store] in store.index[$0]?.endpoint.text }
        policy.absent = { [owners] in owners.absent() }
        knownPolicy = policy
        return policy.with(owners.index.held)
    }

    /// The claims that their endpoints may use.
    var permitted: some Sequence<Claim> {
        let policy = store.index.records.isEmpty ? nil : policy
        return store.index.records.values.lazy.filter { !$0.isReleased && policy?.target(of: $0) == $0.endpoint.text }
    }

    var offers: AgentOffers {
        var claims: [ExactName: [ClaimName]] = [:]
        for claim in store.index.records.values where !claim.isReleased && (!claim.name.isPort || facts.holds(.use(claim.name))) {
            claims[claim.endpoint, default: []].append(claim.name)
        }
        return AgentOffers(kind: { [facts] in facts.kind(of: $0) }, claims: claims)
    }

    /// Removing a rejected tenant's file frees its hosts, although the configuration stays the same.
    private func followOwners() {
        if knownPolicy != nil, knownNames != tenantNames() { configurationChanged() }
    }

    private var hasClaims: Bool { store.index.records.values.contains { !$0.isReleased } }

    // MARK: Life

    /// Reads the stored claims. After an upgrade, the gossip state still has this node's previous notes.
    func start() {
        for note in cluster()?.ownNotes ?? [] {
            switch note {
            case .claim(let claim): store.merge([claim])
            case .fact(let fact): facts.set(fact, at: Self.formerSelf, isPresent: true, now: loop.now)
            case .device, .demand, .listener, .stopped: break
            }
        }
        if cluster()?.ownNotes.isEmpty == false { settler.schedule(after: .seconds(3)) }
        configurationChanged()
        restored.start(config)
        tick()
        for process in registry.processes.workers { workerJoined(process) }
    }

    /// Another program takes over, or the node ends.
    func stop() {
        for timer in [fader, ticker, settler] { timer.cancel() }
        flush()
        store.saveRenewals()
    }

    func configurationChanged() {
        if let before = knownPolicy.take(), hasClaims { endWithdrawnClaims(since: before) }
        store.file.refresh()
        release(where: hasEndedTenant)
        if hasKey == config.cluster.gossip.keyBytes.isEmpty {
            hasKey.toggle()
            cluster()?.repeatNotes()
        }
        changedNames.formUnion(store.index.records.keys)
        hasLosses = !store.index.records.isEmpty
        flush()
    }

    func recordsStateChanged() { restored.decide() }

    private func tick() {
        followOwners()
        releaseUnowned(of: [])
        release(where: hasEndedTenant)
        disconnected = disconnected.filter { facts.holds(.use($0.key)) }
        let used: [ClaimName] = facts.local.keys.compactMap { if case .use(let name) = $0 { name } else { nil } }
        let hasExpired = store.change { index, now in
            for name in used { index.renew(name, now: now) }
            return index.expire(now: now)
        }
        if hasExpired { cluster()?.repeatNotes() }
        store.saveRenewals()
        ticker.schedule(after: .seconds(30))
    }

    /// Withdraws the notes from before an upgrade that no longer apply.
    private func settle() {
        forget(node: Self.formerSelf)
        for case .kind(let endpoint, .tls) in facts.all { facts.agentsChanged(of: endpoint) }
        for note in cluster()?.ownNotes ?? [] {
            switch note {
            case .claim(let claim): cluster()?.publish(note, isPresent: store.index.records[claim.name] == claim)
            case .fact(let fact): publish(fact)
            case .device, .demand, .listener, .stopped: break
            }
        }
    }

    // MARK: Owners

    /// Frees these claims on all nodes.
    func release(where isMeant: (Claim) -> Bool) {
        for claim in store.index.records.values.filter({ !$0.isReleased && isMeant($0) }) {
            store.change { index, now in _ = index.release(claim.name, now: now) }
            operatorView.logRelease(of: claim)
        }
    }

    /// Also frees stored claims that lack the tenant's tag. Its successor has no agent here yet.
    func tenantEnded(_ tenant: String, succeeded: UInt64?) {
        release { claim in
            claim.tenant == tenant && (claim.granted / 1_000 < succeeded ?? .max || facts.local[.use(claim.name)] != nil)
        }
    }

    /// A tenant's streams end with its permission to claim. Only a record frees the name too: files may differ between nodes.
    private func endWithdrawnClaims(since before: ClaimPolicy) {
        let policy = policy
        for claim in store.index.records.values where before.tenantMayHold(claim) == true && policy.tenantMayHold(claim) == false {
            var order = DisconnectOrder(number: Random.number())
            order.tenant = claim.tenant
            order.endpoint = TokenDigest.endpoint(Array(NameSearch.ownName(claim.endpoint.text).utf8))
            if facts.holds(.use(claim.name)) { disconnect(order) }
            if config.upstream.tenants.contains(where: { $0.id == claim.tenant && $0.source == .record }) { release { $0 == claim } }
        }
    }

    private func usersChanged(_ users: Set<UInt64>) {
        // Streams on data connections outlive their tunnel. Another node may have released the claim a moment ago.
        let rules = UserClaims(owners: owners.index)
        for claim in store.index.records.values where !claim.isReleased || facts.holds(.use(claim.name)) {
            guard let user = rules.user(of: claim), users.contains(user.id), user.hasLost(claim.name) else { continue }
            guard disconnected.updateValue(claim.granted, forKey: claim.name) != claim.granted else { continue }
            var order = DisconnectOrder(number: Random.number())
            (order.endpoint, order.subject) = (
                TokenDigest.endpoint(Array(claim.endpoint.text.utf8)), TokenDigest.subject(Array(user.name.utf8))
            )
            disconnect(order)
        }
        releaseUnowned(of: users)
        // Beside tenants' files, a claim leads nowhere until its user is known.
        let names = Set(users.compactMap { owners.index.users[$0]?.name })
        guard config.upstream.hasFileTenants else { return }
        changedNames.formUnion(store.index.records.filter { names.contains(OwnerName.firstWord(of: $1.endpoint.text) ?? "") }.keys)
        flushSoon()
    }

    /// A claim may arrive before the grant that permits it, so a young one is judged only if its user has just changed.
    private func releaseUnowned(of changed: Set<UInt64>) {
        let (rules, now) = (UserClaims(owners: owners.index), ClaimStore.now)
        guard !rules.owners.users.isEmpty || !rules.owners.ended.isEmpty else { return }
        release { claim in
            if rules.hasEnded(claim) { return true }
            guard let user = rules.user(of: claim), changed.isEmpty ? claim.granted + 60_000 < now : changed.contains(user.id) else {
                return false
            }
            return user.hasLost(claim.name)
        }
    }

    // MARK: Operators

    private var operatorView: ClaimOperations {
        ClaimOperations(keeper: self, lifecycle: lifecycle, log: log) { [registry] in registry.nodeID }
    }

    var operations: [Operation] { operatorView.operations }

    // MARK: Tunnels

    /// Why nothing new can be granted now.
    private var blocker: ClaimRefusal.Reason? {
        let others = cluster()?.known.values.filter { $0.status != .left } ?? []
        if config.stateFolder.isEmpty { return .noStateFolder }
        if !hasKey, !others.isEmpty || !config.cluster.join.isEmpty { return .noClusterKey }
        if cluster()?.join.holdsReadiness != false || restored.isUndecided { return .joining }
        if others.contains(where: { $0.status == .active && $0.version.isEmpty }) { return .joining }
        if lifecycle.isFrozen { return .upgrading }
        return store.file.failure == nil ? nil : .cannotSave
    }

    /// `subject`: the digest of the token's `sub`.
    private func decide(_ line: OfferLine, grants: Bool, subject: UInt64? = nil) -> Result<[Claim], ClaimRefusal> {
        guard line.offer.offer.hasClaims else { return .success([]) }
        let reason: ClaimRefusal.Reason? = grants ? blocker : .upgrading
        let (rules, policy, now) = (UserClaims(owners: owners.index), policy, ClaimStore.now)
        func isUnused(_ claim: Claim) -> Bool { !claim.isReleased && !facts.isCurrent(.use(claim.name)) }
        func mayTakeOver(_ claim: Claim) -> Bool {
            isUnused(claim) && rules.isOwn(claim, holder: line.offer.holder, subject: subject, endpoint: line.endpoint)
        }
        // The subject's own come first. A tenant's other tokens may have ended, and must not use up its share.
        func spare(in index: ClaimIndex, at limit: ClaimRefusal.Reason) -> [Claim] {
            let unused = index.records.values.filter { isUnused($0) && !line.offer.offer.names.contains($0.name) }
            let own = unused.filter(mayTakeOver)
            // A tenant's token has the tenant's limit by default, and then reaches both at once.
            let isTenantFull = limit == .tenantLimit || line.offer.countMax >= policy.countMax(of: line.endpoint)
            return own.isEmpty && isTenantFull ? unused.filter { $0.tenant == Claim.tenant(of: line.endpoint) } : own
        }
        // The owner's unused claims give way, one by one. Only this copy releases them: the new claims win by their later round.
        var index = store.index
        var dropped: [Claim] = []
        while true {
            do throws(ClaimRefusal) {
                let claims = try index.decide(line.offer, of: line.endpoint, rules: policy, blocker: reason, now: now)
                // The worker may have checked the token just before the user's record changed.
                let (user, hasEnded) = (owners.index.users[line.offer.holder], owners.index.ended.contains(line.offer.holder))
                guard let lost = claims.first(where: { hasEnded || user?.hasLost($0.name) == true }) else {
                    if !dropped.isEmpty { release { dropped.contains($0) } }
                    return .success(claims.map { index[$0.name] == nil ? TenantClaimTags.marking($0, in: config) : $0 })
                }
                return .failure(ClaimRefusal(.token, lost.name))
            } catch {
                if grants, error.reason == .tokenLimit || error.reason == .tenantLimit {
                    let unused = spare(in: index, at: error.reason)
                    guard let oldest = unused.min(by: { ($0.heldUntil, $0.granted) < ($1.heldUntil, $1.granted) }) else {
                        return .failure(error)
                    }
                    _ = index.release(oldest.name, now: now)
                    dropped.append(oldest)
                    continue
                }
                var competitors = error.reason == .noFreePort ? index.records.values.filter(\.name.isPort) : []
                if error.reason == .taken, let claim = error.name.flatMap({ index[$0] }) { competitors = [claim] }
                guard let own = competitors.filter(mayTakeOver).map(\.name).min() else { return .failure(error) }
                _ = index.release(own, now: now)
            }
        }
    }

    /// Registers a tunnel if its claims are granted. Returns false if the worker already has a tunnel of that number.
    func register(_ process: WorkerProcess, _ tunnel: UInt64, _ endpoint: String, _ kind: TunnelKind, _ quotas: TunnelQuotas) -> Bool {
        if facts.isFading, kind != .dataConnections {
            for kind in [EndpointKind.tcp, .udp] { facts.cutShort(.kind(ExactName(endpoint), kind)) }
            for port in store.index.ports(of: endpoint) { facts.cutShort(.use(port)) }
        }
        guard let line = process.link.receivedFields.lines(.offers).first.flatMap(OfferLine.init), line.tunnel == tunnel,
            ExactName(line.endpoint) == ExactName(endpoint)
        else {
            return registry.register(process, tunnel, endpoint, kind, quotas) {
                facts.agentsChanged(of: ExactName(endpoint))
                flushIfIdle()
                return ControlFields()
            }
        }
        if line.isGranted {
            let isNew = registry.register(process, tunnel, endpoint, kind, quotas)
            resume(line, of: process)
            return isNew
        }
        func decline(_ verdict: ClaimVerdict) -> Bool {
            counters.count(.refused)
            process.link.send(.refused(tunnel: tunnel), fields: ControlFields(.verdict, line: verdict.text))
            flushSoon()
            return true
        }
        if let wanted = line.offer.offer.kind, let competitor = facts.competitor(of: wanted, at: ExactName(endpoint)) {
            let reason = "a \(competitor.rawValue) agent serves it; give each protocol its own name"
            // The conflict ends when that agent leaves. After a 409, an agent would wait for its longest backoff.
            return decline(.refused(status: 503, message: "\(ClaimRefusal.prefix)the endpoint for \(wanted.rawValue): \(reason)"))
        }
        // A volume with other claims may have been mounted since the last look. They are merged before the agent gets its answer.
        if line.offer.offer.hasClaims {
            store.file.refresh()
            followOwners()
        }
        switch decide(line, grants: true, subject: process.link.receivedFields.number(.tokenOwner)) {
        case .failure(let refusal): return decline(ClaimVerdict(refusal))
        case .success(let claims):
            return registry.register(process, tunnel, endpoint, kind, quotas) {
                grant(claims, line, at: process.worker)
                let port: UInt16? = claims.lazy.compactMap(\.name.number).first
                return ControlFields(.verdict, line: ClaimVerdict.granted(port: port).text)
            } answering: {
                answerWhenSaved(claims, line, at: process.worker, $0)
            }
        }
    }

    /// An agent hears of a new claim only when it would survive a crash.
    private func answerWhenSaved(_ claims: [Claim], _ line: OfferLine, at worker: UInt32, _ answer: @escaping () -> Void) {
        holdings[worker]?[line.tunnel]?.isWaiting = true
        store.whenSaved(claims) { [unowned self] isSaved in
            // The write may have merged a file in which another endpoint owns the name.
            if hasLosses { flush() }
            guard holdings[worker]?[line.tunnel] != nil else { return }
            if isSaved {
                holdings[worker]?[line.tunnel]?.isWaiting = false
                return answer()
            }
            counters.count(.refused)
            refuse(line.tunnel, at: worker, line.endpoint, ClaimVerdict(ClaimRefusal(.cannotSave, claims.first?.name)))
        }
    }

    /// Takes the offers that a worker repeats for a new supervisor.
    func receive(_ request: FeatureRequest, from process: WorkerProcess) {
        if case .offers(let lines) = request { for line in lines { resume(line, of: process) } }
    }

    private func resume(_ line: OfferLine, of process: WorkerProcess) {
        guard registry.routes.contains(worker: process.worker, tunnel: line.tunnel) else { return flushSoon() }
        switch decide(line, grants: false) {
        case .success(let claims): hold(claims, line, at: process.worker)
        case .failure(let refusal): takeAway(line.tunnel, at: process.worker, line.endpoint, refusal.name)
        }
        flushSoon()
    }

    private func grant(_ claims: [Claim], _ line: OfferLine, at worker: UInt32) {
        for claim in claims where store.index[claim.name]?.endpoint != claim.endpoint {
            store.promise(claim.name)
            counters.count(.granted)
            log.info(.upstream, "claim granted") {
                $0.field("claim", claim.name.phrase)
                $0.field("endpoint-id", line.endpoint)
            }
        }
        hold(claims, line, at: worker)
        // The agent prints its address as soon as it has the answer, so every worker must know before.
        if claims.isEmpty { flushIfIdle() } else { flush() }
    }

    private func hold(_ claims: [Claim], _ line: OfferLine, at worker: UInt32) {
        store.merge(claims)
        let holding = Holding(endpoint: ExactName(line.endpoint), kind: line.offer.offer.kind, names: claims.map(\.name))
        count(holding, 1)
        facts.agentsChanged(of: holding.endpoint)
        if let former = holdings[worker, default: [:]].updateValue(holding, forKey: line.tunnel) { count(former, -1) }
    }

    func tunnelUnregistered(_ tunnel: UInt64, endpoint: String, at process: WorkerProcess) {
        unregister(tunnel, at: process.worker, endpoint)
    }

    private func unregister(_ tunnel: UInt64, at worker: UInt32, _ endpoint: String) {
        if let holding = holdings[worker]?.removeValue(forKey: tunnel) { count(holding, -1) }
        facts.agentsChanged(of: ExactName(endpoint))
        if !facts.changed.isEmpty { flushSoon() }
    }

    func workerEnded(_ worker: UInt32) {
        for holding in (holdings.removeValue(forKey: worker) ?? [:]).values { count(holding, -1) }
        for case .kind(let endpoint, .http) in facts.local.keys { facts.agentsChanged(of: endpoint) }
        flushSoon()
    }

    private func count(_ holding: Holding, _ step: Int) {
        for fact in holding.facts where facts.countLocal(fact, step, now: loop.now) { publish(fact) }
        flushSoon()
    }

    /// Closes a tunnel. Its agent connects again, and the refusal then tells it the reason.
    private func takeAway(_ tunnel: UInt64, at worker: UInt32, _ endpoint: String, _ name: ClaimName?) {
        counters.count(.lost)
        log.warn(.upstream, "claim lost; the tunnel is closed") {
            $0.field("claim", name?.phrase ?? "port")
            $0.field("endpoint-id", endpoint)
            if let owner = name.flatMap({ store.index[$0] }) { $0.field("owner", owner.endpoint.text) }
        }
        // The owner's claim turned up while the agent waited for its answer.
        if holdings[worker]?[tunnel]?.isWaiting == true, let name, !name.isPort, store.index[name]?.endpoint.text ?? endpoint != endpoint {
            return refuse(tunnel, at: worker, endpoint, ClaimVerdict(ClaimRefusal(.taken, name)))
        }
        let message = "\(ClaimRefusal.prefix)\(name?.phrase ?? "a port"): it was just lost"
        refuse(tunnel, at: worker, endpoint, .refused(status: 503, message: message))
    }

    /// Refuses a tunnel that is registered already.
    private func refuse(_ tunnel: UInt64, at worker: UInt32, _ endpoint: String, _ verdict: ClaimVerdict) {
        let isWaiting = holdings[worker]?[tunnel]?.isWaiting == true
        unregister(tunnel, at: worker, endpoint)
        // A worker does not unregister a tunnel whose registration is refused.
        if isWaiting, let process = registry.processes[worker] { registry.unregister(process, tunnel, endpoint) }
        registry.processes[worker]?.link.send(.refused(tunnel: tunnel), fields: ControlFields(.verdict, line: verdict.text))
    }

    private func takeAwayLosses() {
        hasLosses = false
        for (worker, tunnels) in holdings {
            for (tunnel, holding) in tunnels {
                let lost = holding.names.first { store.index[$0].flatMap(policy.target).map(ExactName.init) != holding.endpoint }
                if let lost { takeAway(tunnel, at: worker, holding.endpoint.text, lost) }
            }
        }
    }

    // MARK: Other nodes

    private func publish(_ fact: AgentFact) { cluster()?.publish(.fact(fact), isPresent: facts.local[fact] != nil) }

    func clusterChanged(_ event: ClusterEvent) {
        switch event {
        case .nodeGone(let node): return forget(node: node)
        // Without a cluster key, a stranger could plant a claim that lasts for days.
        case .note(.claim(let claim), _, let isPresent):
            guard isPresent, hasKey else { break }
            store.merge([claim])
            // A node that was cut off may have granted it after its owner ended.
            guard store.index[claim.name] == claim else { break }
            if UserClaims(owners: owners.index).hasEnded(claim) || hasEndedTenant(claim) { release { $0 == claim } }
        case .note(.fact(let fact), let node, let isPresent): facts.set(fact, at: node, isPresent: isPresent, now: loop.now)
        case .note, .membersChanged: return
        }
        flushSoon()
    }

    private func forget(node: String) {
        facts.forget(node: node, now: loop.now)
        flushSoon()
    }

    // MARK: Workers' tables

    private func update(of name: ClaimName) -> ClaimUpdate {
        // A port is open only while an agent claims it. An endpoint whose agents come back without --port must not stay exposed.
        .owner(name, name.isPort && !facts.holds(.use(name)) ? nil : store.index[name].flatMap { policy.target(of: $0) })
    }

    private func update(of fact: AgentFact) -> ClaimUpdate {
        switch fact {
        case .use(let name): update(of: name)
        case .kind(let endpoint, _): .kind(endpoint.text, facts.kind(of: endpoint))
        }
    }

    /// Sends the whole table to a worker that is new, or new to this supervisor.
    func workerJoined(_ process: WorkerProcess) {
        send([.begin] + store.index.records.keys.map(update(of:)) + facts.all.map(update(of:)) + [.end], to: [process])
    }

    private func flushSoon() {
        if !flusher.isScheduled { flusher.schedule(after: .milliseconds(2)) }
    }

    /// When thousands of agents connect at once, their kinds are sent in batches.
    private func flushIfIdle() {
        if facts.changed.isEmpty { return }
        if registry.processes.workers.allSatisfy({ $0.link.waitingCount < 64 }) { flush() } else { flushSoon() }
    }

    func flush() {
        if hasLosses { takeAwayLosses() }
        // Right after an upgrade, the workers may not have repeated their offers yet.
        if !settler.isScheduled { for case .kind(let endpoint, .tls) in facts.changed { noteOtherAgents(of: endpoint) } }
        send(changedNames.map(update(of:)) + facts.changed.map(update(of:)), to: registry.processes.workers)
        (changedNames, facts.changed) = ([], [])
        if facts.isFading, !fader.isScheduled { fader.schedule(after: .seconds(1)) }
    }

    /// Passing TLS through asks for no token, so it stops while the endpoint has any agent that has not announced `tls`.
    private func noteOtherAgents(of endpoint: ExactName) {
        let sessions = registry.routes.lookup(endpoint.text).entries.reduce(0) { $0 + Int($1.tunnels) }
        let (tls, other) = (AgentFact.kind(endpoint, .tls), AgentFact.kind(endpoint, .http))
        let isMixed = facts.holds(tls) && sessions > facts.local[tls, default: 0]
        if isMixed != (facts.local[other] != nil), facts.countLocal(other, isMixed ? 1 : -1, now: loop.now) { publish(other) }
    }

    private func fade() {
        facts.fade(after: config.proxy.reconnectWait.usual + .seconds(1), now: loop.now)
        flush()
    }

    private func send(_ updates: [ClaimUpdate], to workers: [WorkerProcess]) {
        FeatureUpdate.leases(updates).send(to: workers.map(\.link))
    }
}

extension ClaimKeeper: FeatureClaims {
    var localHosts: [(host: String, endpoint: String, token: UInt64)] {
        facts.local.keys.compactMap { fact in
            guard case .use(.host(let host)) = fact, let claim = store.index[.host(host)] else { return nil }
            return (host, claim.endpoint.text, claim.holder)
        }
    }

    var endpointsWithHosts: Set<String> { Set(permitted.filter { !$0.name.isPort }.map(\.endpoint.text)) }

    func isClaimedLocally(host: String) -> Bool { facts.local[.use(.host(host))] != nil }
    func isHTTP(endpoint: String) -> Bool { facts.kind(of: ExactName(endpoint)) == nil }
}
