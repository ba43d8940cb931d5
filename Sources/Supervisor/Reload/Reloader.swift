// A reload: reads the configuration again and opens new ports. The running workers apply it in place (`Adaptation`). If they can't, a new
// generation of workers starts, and new connections go to it when all of its workers are READY. If anything fails before that, nothing has
// changed.

import PikoBase
import PikoConfig
import PikoFeatureSeam
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// What came of a reload, for whoever asked for it.
struct ReloadOutcome {
    /// Why nothing has changed; nil: it was done.
    var failure: String?
    /// The keys that have another value now.
    var changed: [String] = []
    /// Keys that the file changes and that can't be changed, each with the reason.
    var kept: [String] = []
    /// Steps that failed after the configuration came into force. The node repeats them.
    var unfinished: [String] = []
    var generation: UInt32 = 0

    var json: JSONValue {
        if let failure { return .object([JSONMember("error", .string(failure))]) }
        if !unfinished.isEmpty {
            let text = "the new configuration is in force, but \(unfinished.joined(separator: ", and ")); the server keeps trying"
            return .object([JSONMember("error", .string("\(text), so check its limits on descriptors and memory, and reload again"))])
        }
        return .object([
            JSONMember("generation", .integer(Int64(generation))),
            JSONMember("changed", .array(changed.map { .string($0) })),
            JSONMember("unchanged", .array(kept.map { .string($0) })),
        ])
    }
}

/// When a reload starts new workers.
enum NewWorkers {
    case ifNeeded
    /// The user asked for them.
    case wanted
    /// After an upgrade: the workers still run the old program.
    case ofNewProgram
}

/// A reload that waits for its new workers.
private struct PendingReload {
    let setup: GenerationSetup
    let sockets: PortUpdater.Prepared
    let outcome: ReloadOutcome
    let done: (ReloadOutcome) -> Void
    let confinementBefore: WorkerConfinement
    var lastEnd: (worker: UInt32, status: ExitStatus)?
}

/// Runs reloads, one at a time.
final class Reloader {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let pool: WorkerPool
    private let registry: Registry
    private let ports: PortUpdater
    private let tenants: TenantStore
    private let keySets: KeySets
    private let revocations: RevocationWatcher
    private let configurator: WorkerConfigurator
    private let owners: OwnerTable
    private let cluster: () -> Cluster?
    private let portsMoved: () -> Void
    private var pending: PendingReload?

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, pool: WorkerPool, registry: Registry, ports: PortUpdater, tenants: TenantStore,
        keySets: KeySets, revocations: RevocationWatcher, configurator: WorkerConfigurator, owners: OwnerTable,
        cluster: @escaping () -> Cluster?, portsMoved: @escaping () -> Void
    ) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.pool = pool
        self.registry = registry
        self.ports = ports
        self.tenants = tenants
        self.keySets = keySets
        self.revocations = revocations
        self.configurator = configurator
        self.owners = owners
        self.cluster = cluster
        self.portsMoved = portsMoved
    }

    /// Reads the configuration again and applies it. `done` receives the outcome. `movesGossip`: the caller restarts gossip then.
    /// `followsCluster`: the shared settings have changed, and the node's own file must not hold that up.
    func reload(
        _ workers: NewWorkers = .ifNeeded, movesGossip: Bool = false, followsCluster: Bool = false,
        _ done: @escaping (ReloadOutcome) -> Void
    ) {
        if tenants.isUpdating {
            return tenants.afterUpdate { [unowned self] in reload(workers, movesGossip: movesGossip, followsCluster: followsCluster, done) }
        }
        guard lifecycle.change.isNone, lifecycle.machine.mayReload else {
            return refuse(lifecycle.change.conflict(forUpgrade: false) ?? "the node is \(lifecycle.machine.stateName)", done)
        }
        parts.log.info(.server, "reloading")
        parts.services.reloading()
        do throws(ConfigError) {
            let config = try tenants.readConfigWithTenants(followsCluster: followsCluster)
            var outcome = ReloadOutcome()
            outcome.changed = ServerConfig.changes(lifecycle.setup.config, config)
            try owners.check(config)
            if !followsCluster { try AppliedGuards.check(config, stateFolder: config.stateFolder) }
            if !followsCluster { try refuseMistakenRules(config) }
            outcome.kept = try fixedKeys(config)
            begin(config, workers, outcome, movesGossip: movesGossip, done)
        } catch {
            refuse(error.description, done)
        }
    }

    /// Applies a configuration, except for the keys that need a restart.
    func begin(
        _ config: ServerConfig, _ workers: NewWorkers, _ given: ReloadOutcome, movesGossip: Bool = false,
        _ done: @escaping (ReloadOutcome) -> Void
    ) {
        var outcome = given
        var config = config
        if config.server.controlSocket != lifecycle.setup.config.server.controlSocket {
            config.server.controlSocket = lifecycle.setup.config.server.controlSocket
            outcome.changed.removeAll { $0 == "server.control_socket" }
            outcome.kept.append("server.control_socket: needs a restart")
        }
        for key in Cluster.fixedKeys(lifecycle.setup.config, config) where !movesGossip {
            outcome.changed.removeAll { $0 == key }
            outcome.kept.append("\(key): needs a restart")
        }
        if !movesGossip { config.cluster = lifecycle.setup.config.cluster.reloaded(with: config.cluster) }
        if config.server.ioBackend != lifecycle.setup.config.server.ioBackend {
            outcome.kept.append("server.io_backend: applied to the workers; the supervisor needs a restart")
        }
        revocations.take(config)
        lifecycle.change = .preparing
        ports.plan(config) { [unowned self] plans in
            // New workers must have the token keys before they serve.
            keySets.want(lifecycle.setup.config, config)
            keySets.whenTried { [unowned self] in begin(config, workers, plans, outcome, done) }
        }
    }

    private func begin(
        _ config: ServerConfig, _ workers: NewWorkers, _ plans: Result<PortUpdater.Plans, BindError>, _ outcome: ReloadOutcome,
        _ done: @escaping (ReloadOutcome) -> Void
    ) {
        lifecycle.change = .none
        do {
            guard lifecycle.machine.mayReload else { throw StartError("the node is shutting down") }
            let new = try GenerationSetup(reading: config, after: lifecycle.setup)
            if let problem = new.tokenKeys.problem { throw StartError(problem) }
            // Otherwise more than a hundred workers would start, and slow down the running ones, before the reload fails.
            guard new.workers < pool.slabCount else {
                throw StartError("server.workers: no room for a generation of \(new.workers) workers; restart the node to run that many")
            }
            let plans = try plans.get()
            let adapts = workers == .ifNeeded && !new.needsNewWorkers(after: lifecycle.setup)
            if !adapts, workers != .ofNewProgram { try checkRoom(new.policy) }
            // A reload in place starts no process, so it also works at the limit on processes.
            let confinement = adapts ? pool.processes.confinement : try WorkerConfinement(new.config, log: parts.log)
            let sockets = try ports.prepare(plans)
            if adapts { return adapt(to: new, sockets, outcome, done) }
            pending = PendingReload(
                setup: new, sockets: sockets, outcome: outcome, done: done, confinementBefore: pool.processes.confinement)
            lifecycle.change = .reloading
            pool.processes.confinement = confinement
            lifecycle.setups[lifecycle.machine.numberOfNextGeneration] = new
            lifecycle.handle(.reload(workers: new.workers, new.policy))
        } catch {
            refuse("\(error)", done)
        }
    }

    // MARK: With the running workers

    private func adapt(
        to new: GenerationSetup, _ sockets: PortUpdater.Prepared, _ given: ReloadOutcome,
        _ done: @escaping (ReloadOutcome) -> Void
    ) {
        var outcome = given
        let before = lifecycle.machine.currentGeneration
        lifecycle.handle(.adapt(new.policy))
        lifecycle.setups[lifecycle.machine.currentGeneration] = lifecycle.setups.removeValue(forKey: before)
        pool.processes.renumber(before, as: lifecycle.machine.currentGeneration)
        outcome.generation = lifecycle.machine.currentGeneration
        // Workers look endpoints up by the new rules as soon as they have them.
        registry.configure(new.config)
        let told = configurator.tellWorkers(new) { _ in true }
        lifecycle.change = .adapting(
            Adaptation(parts.loop, waitingFor: told) { [unowned self] late in
                lifecycle.change = .none
                for worker in late {
                    parts.log.warn(.server, "worker slow to apply the new configuration") { $0.field("slow_worker", UInt64(worker)) }
                }
                pool.configureLimits(new.config)
                parts.log.change(level: new.config.log.level, subsystems: new.config.log.subsystems)
                keySets.want(new.config)
                outcome.unfinished = ports.switchOver(to: sockets) + pool.missedParts
                report(outcome, sockets)
                cluster()?.reconfigure(new.config)
                revocations.follow(new.config)
                done(outcome)
            })
    }

    // MARK: With new workers

    /// Completes the reload once the new generation serves.
    func generationServes() {
        guard let reload = pending.take() else { return }
        lifecycle.change = .none
        let (config, current) = (reload.setup.config, lifecycle.machine.currentGeneration)
        var outcome = reload.outcome
        outcome.generation = current
        parts.log.change(level: config.log.level, subsystems: config.log.subsystems)
        revocations.follow(config)
        keySets.want(config)
        let deadPorts = ports.switchOver(to: reload.sockets)
        configurator.tellWorkers(reload.setup) { $0.generation < current }
        outcome.unfinished = deadPorts + pool.missedParts
        report(outcome, reload.sockets)
        reload.done(outcome)
        cluster()?.reconfigure(config)
    }

    func workerEnded(_ worker: UInt32, _ status: ExitStatus) { pending?.lastEnd = (worker, status) }

    /// Abandons the reload because the new generation did not start.
    func generationFailed(_ failure: ReloadFailure) {
        guard let reload = pending.take() else { return }
        let reason: String
        switch failure {
        case .workerEnded(let worker):
            let status = reload.lastEnd.flatMap { $0.worker == worker ? $0.status.description : nil } ?? "it could not be started"
            reason = "worker \(worker) of the new generation ended before it was ready (\(status)); the log says why"
        case .workerTooSlow(let worker): reason = "worker \(worker) of the new generation was not ready in time"
        case .abandoned: reason = "the node is shutting down"
        }
        lifecycle.change = .none
        lifecycle.setups = lifecycle.setups.filter {
            lifecycle.machine.livingGenerations.contains($0.key) || $0.key == lifecycle.machine.currentGeneration
        }
        pool.processes.confinement = reload.confinementBefore
        refuse(reason, reload.done)
    }

    // MARK: Outcomes

    private func report(_ outcome: ReloadOutcome, _ sockets: PortUpdater.Prepared) {
        parts.state.lock.follow(parts.state.path())
        parts.log.info(.server, "reloaded") {
            $0.field("generation", UInt64(outcome.generation))
            $0.field("changed", outcome.changed)
            if !outcome.kept.isEmpty { $0.field("unchanged", outcome.kept) }
            if !outcome.unfinished.isEmpty { $0.field("unfinished", outcome.unfinished) }
        }
        tenants.reloaded()
        lifecycle.setup.reportWarningsOfFiles(parts.log)
        parts.services.ready(status: "serving, generation \(outcome.generation)")
        if sockets.values.contains(where: { !$0.isEmpty }) { portsMoved() }
    }

    private func refuse(_ reason: String, _ done: (ReloadOutcome) -> Void) {
        // During a shutdown, the service manager must not hear that the node is ready.
        if lifecycle.machine.isServing { parts.services.ready(status: "serving; not reloaded: \(reason)") }
        parts.log.error(.server, "not reloaded; keeping the previous configuration") { $0.field("err", reason) }
        done(ReloadOutcome(failure: reason))
    }

    // MARK: Checks

    /// Refuses to start another generation if too many are running.
    func checkRoom(_ policy: SupervisorPolicy) throws(StartError) {
        guard !lifecycle.machine.hasRoom(for: policy) else { return }
        throw StartError(
            """
            reload.max_generations (\(policy.generationsMax)) reached: old workers still have connections that can't move to new workers. Wait until \
            they end, limit their time with reload.drain_timeout, or raise reload.max_generations
            """)
    }

    private func refuseMistakenRules(_ config: ServerConfig) throws(ConfigError) {
        var former = lifecycle.setup.config
        // The cluster's list is in use, even if this node's own list has hidden it so far.
        if try config.rules.endpoints == SettingValues(appliedIn: config.stateFolder).rules {
            former.rules.endpoints = config.rules.endpoints
        }
        do throws(ConfigError) {
            if PreviousRelease.cannotRead(former) == nil {
                try parts.records.roster.requireOwnRelease(forSetting: PreviousRelease.cannotRead(config))
            }
            try FirstMatchList.check(config, after: former)
            try HostPatterns.check(config, after: former)
        } catch {
            throw parts.invocation.configPath.flatMap { error.placed(in: $0, environment: parts.invocation.variables) } ?? error
        }
    }

    /// The keys for which the file has another value than the flag that wins over it.
    private func fixedKeys(_ config: ServerConfig) throws(ConfigError) -> [String] {
        guard parts.invocation.configPath != nil else { return [] }
        var bare = parts.invocation
        let keys = ServerConfig.keys.filter { key in bare.flags.contains { $0.name == key.flag } }
        bare.flags.removeAll { flag in keys.contains { $0.flag == flag.name } }
        // The file may be incomplete without the flags, for example when it has the domain and they have the certificate.
        guard let file = try? ServerConfig(bare, environment: ProgramEnvironment.variables, read: FileContents.read) else { return [] }
        // Tenants have no flags.
        let defaults = ServerConfig.differences(file.withoutTenants, ServerConfig())
        let different = ServerConfig.differences(file.withoutTenants, config.withoutTenants)
        return keys.filter { different.contains($0.path) && defaults.contains($0.path) }
            .map { "\($0.path): fixed by --\($0.flag)" }
    }
}
