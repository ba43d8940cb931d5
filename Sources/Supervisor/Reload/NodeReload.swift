// A reload: reads the configuration again and opens new ports. The running workers apply it in place (`Adaptation`). If they can't, a new
// generation of workers starts, and new connections go to it when all of its workers are READY. If anything fails before that, nothing has
// changed.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry

/// What came of a reload, for whoever asked for it.
struct ReloadOutcome {
    /// Why nothing has changed; nil: it was done.
    var failure: String?
    /// The keys that have another value now.
    var changed: [String] = []
    /// Keys that the file changes and that can't be changed, each with the reason.
    var kept: [String] = []
    /// What workers from before an upgrade could not apply.
    var unheard: [String] = []
    var generation: UInt32 = 0

    var json: JSONValue {
        if let failure { return .object([JSONMember("error", .string(failure))]) }
        return .object([
            JSONMember("generation", .integer(Int64(generation))),
            JSONMember("changed", .array(changed.map { .string($0) })),
            JSONMember("unchanged", .array(kept.map { .string($0) })),
        ] + (unheard.isEmpty ? [] : [JSONMember("unheard", .array(unheard.map { .string($0) }))]))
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

/// A reload with new workers that is going on.
final class ReloadTask {
    private unowned let node: Node
    private let setup: GenerationSetup
    private let ports: [ListenerKind: [ListeningSocket]]
    private var outcome: ReloadOutcome
    private let done: (ReloadOutcome) -> Void
    private let confinementBefore: WorkerConfinement
    private var lastEnd: (worker: UInt32, status: ExitStatus)?

    init(
        _ node: Node, setup: GenerationSetup, ports: [ListenerKind: [ListeningSocket]], outcome: ReloadOutcome,
        done: @escaping (ReloadOutcome) -> Void
    ) {
        self.node = node
        self.setup = setup
        self.ports = ports
        self.outcome = outcome
        self.done = done
        confinementBefore = node.processes.confinement
    }

    /// The new workers serve.
    func succeeded() {
        node.change = .none
        outcome.generation = node.machine.currentGeneration
        node.log.change(level: setup.config.log.level, subsystems: setup.config.log.subsystems)
        defer { node.cluster?.reconfigure(setup.config) }
        node.followRevocations(of: setup.config)
        node.keySets.want(setup.config)
        node.change(ports)
        outcome.unheard = node.tellOldWorkers(setup, changed: outcome.changed)
        let outcome = outcome
        node.logReloaded(outcome)
        node.parts.services.ready(status: "serving, generation \(outcome.generation)")
        if ports.values.contains(where: { !$0.isEmpty }) { node.logServing("server ports") }
        done(outcome)
    }

    func workerEnded(_ worker: UInt32, _ status: ExitStatus) { lastEnd = (worker, status) }

    /// Nothing has changed.
    func failed(_ failure: ReloadFailure) {
        let reason: String
        switch failure {
        case .workerEnded(let worker):
            let status = lastEnd.flatMap { $0.worker == worker ? $0.status.description : nil } ?? "it could not be started"
            reason = "worker \(worker) of the new generation ended before it was ready (\(status)); the log says why"
        case .workerTooSlow(let worker): reason = "worker \(worker) of the new generation was not ready in time"
        case .abandoned: reason = "the node is shutting down"
        }
        end(reason)
    }

    private func end(_ reason: String) {
        node.change = .none
        node.setups = node.setups.filter { node.machine.livingGenerations.contains($0.key) || $0.key == node.machine.currentGeneration }
        node.processes.confinement = confinementBefore
        node.sayNotReloaded(reason)
        outcome.failure = reason
        node.log.error(.server, "not reloaded; everything goes on as before") { $0.field("err", reason) }
        done(outcome)
    }
}

extension Node {
    /// Reads the configuration again and goes over to it. `done` is told the outcome.
    func reload(_ workers: NewWorkers = .ifNeeded, _ done: @escaping (ReloadOutcome) -> Void) {
        func refuse(_ reason: String) {
            sayNotReloaded(reason)
            log.error(.server, "not reloaded; everything goes on as before") { $0.field("err", reason) }
            done(ReloadOutcome(failure: reason))
        }
        if isUpdatingTenants { return afterTenants.append { [unowned self] in reload(workers, done) } }
        guard change.isNone, machine.mayReload else { return refuse(change.hindrance(forUpgrade: false) ?? "the node is \(machine.stateName)") }
        log.info(.server, "reloading")
        parts.services.reloading()
        do throws(ConfigError) {
            let config = try readConfigWithTenants()
            var outcome = ReloadOutcome()
            outcome.changed = ServerConfig.changes(setup.config, config)
            if !outcome.changed.isEmpty { try refuseBlankFile() }
            outcome.kept = try fixedKeys(config)
            begin(config, workers, outcome, done)
        } catch {
            refuse(error.description)
        }
    }

    /// Goes over to the configuration.
    func begin(_ config: ServerConfig, _ workers: NewWorkers, _ given: ReloadOutcome, _ done: @escaping (ReloadOutcome) -> Void) {
        var outcome = given
        var config = config
        if config.server.controlSocket != setup.config.server.controlSocket {
            config.server.controlSocket = setup.config.server.controlSocket
            outcome.changed.removeAll { $0 == "server.control_socket" }
            outcome.kept.append("server.control_socket: needs a restart")
        }
        for key in Cluster.fixedKeys(setup.config, config) {
            outcome.changed.removeAll { $0 == key }
            outcome.kept.append("\(key): needs a restart")
        }
        config.cluster = setup.config.cluster.reloaded(with: config.cluster)
        if config.server.ioBackend != setup.config.server.ioBackend {
            outcome.kept.append("server.io_backend: applied to the workers; the supervisor needs a restart")
        }
        revocations.take(config)
        change = .preparing
        plan(changedPorts(config), [:]) { [unowned self] plans in
            // New workers are not to serve before they have the keys for tokens.
            keySets.want(setup.config, config)
            keySets.whenTried { [unowned self] in begin(config, workers, plans, outcome, done) }
        }
    }

    private func begin(
        _ config: ServerConfig, _ workers: NewWorkers, _ plans: Result<[ListenerKind: BindPlan], BindError>, _ given: ReloadOutcome,
        _ done: @escaping (ReloadOutcome) -> Void
    ) {
        var outcome = given
        change = .none
        do {
            guard machine.mayReload else { throw StartError("the node is shutting down") }
            let setup = try GenerationSetup(reading: config, after: self.setup)
            if let problem = setup.tokenKeys.problem { throw StartError(problem) }
            // Otherwise more than a hundred workers would start, and slow down the running ones, before the reload fails.
            guard setup.workers < memory.region.slabCount else {
                throw StartError("server.workers: no room for a generation of \(setup.workers) workers; restart the node to run that many")
            }
            try begin(setup, workers, try plans.get(), outcome, done)
        } catch {
            let reason = (error as? StartError)?.description ?? (error as? BindError)?.description ?? "\(error)"
            sayNotReloaded(reason)
            log.error(.server, "not reloaded; everything goes on as before") { $0.field("err", reason) }
            outcome.failure = reason
            done(outcome)
        }
    }

    private func begin(
        _ new: GenerationSetup, _ workers: NewWorkers, _ plans: [ListenerKind: BindPlan], _ outcome: ReloadOutcome,
        _ done: @escaping (ReloadOutcome) -> Void
    ) throws {
        let adapts = workers == .ifNeeded && !new.needsNewWorkers(after: setup)
        if !adapts, workers != .ofNewProgram { try checkRoom(new.policy) }
        let confinement = try WorkerConfinement(new.config, log: log)
        var prepared: [ListenerKind: [ListeningSocket]] = [:]
        for port in changedPorts(new.config) {
            guard let plan = plans[port.kind] else { continue }
            prepared[port.kind] = try ports.prepare(port.kind, key: port.addressKey, address: port.address, plan)
        }
        if adapts { return adapt(to: new, prepared, outcome, done) }
        let task = ReloadTask(self, setup: new, ports: prepared, outcome: outcome, done: done)
        change = .reloading(task)
        processes.confinement = confinement
        setups[machine.numberOfNextGeneration] = new
        handle(.reload(workers: new.workers, new.policy))
    }

    /// Refuses to start another generation if too many are running.
    func checkRoom(_ policy: SupervisorPolicy) throws(StartError) {
        guard !machine.hasRoom(for: policy) else { return }
        throw StartError(
            """
            reload.max_generations (\(policy.generationsMax)) reached: old workers still have connections that can't move to new workers. Wait until \
            they end, limit their time with reload.drain_timeout, or raise reload.max_generations
            """)
    }

    func logReloaded(_ outcome: ReloadOutcome) {
        log.info(.server, "reloaded") {
            $0.field("generation", UInt64(outcome.generation))
            $0.field("changed", outcome.changed)
            if !outcome.kept.isEmpty { $0.field("unchanged", outcome.kept) }
            if !outcome.unheard.isEmpty { $0.field("unheard", outcome.unheard) }
        }
        hasChangedTenants = false
        reportTenantProblems()
        tenantFolder.saveOwners(setup.config, log: log)
        reportWarnings()
    }

    /// Replaces the sockets of the ports that changed.
    func change(_ ports: [ListenerKind: [ListeningSocket]]) {
        for kind in ListenerKind.allCases {
            guard let sockets = ports[kind] else { continue }
            do throws(SystemError) {
                try self.ports.change(kind, to: sockets)
            } catch {
                log.error(.server, "cannot accept connections") {
                    $0.field("port", kind.name)
                    $0.field("err", error.description)
                }
            }
        }
        chooseCongestionControl()
    }

    /// Looks up what the addresses mean, one after the other.
    private func plan(
        _ left: [PortSettings], _ found: [ListenerKind: BindPlan], _ done: @escaping (Result<[ListenerKind: BindPlan], BindError>) -> Void
    ) {
        guard let port = left.first else { return done(.success(found)) }
        ports.plan(key: port.addressKey, address: port.address) { [unowned self] answer in
            switch answer {
            case .failure(let error): done(.failure(error))
            case .success(let plan):
                var found = found
                found[port.kind] = plan
                self.plan(Array(left.dropFirst()), found, done)
            }
        }
    }

    /// Tells the service manager that a reload is over and nothing has changed. A node that ends has said so.
    fileprivate func sayNotReloaded(_ reason: String) {
        if machine.isServing { parts.services.ready(status: "serving; not reloaded: \(reason)") }
    }

    func readConfig() throws(ConfigError) -> ServerConfig {
        try ServerConfig(parts.invocation.strictly, environment: ProgramEnvironment.variables, read: FileContents.read)
    }

    /// A full disk or an editor may leave nothing of a file, and with its keys, what closes the ports would go.
    private func refuseBlankFile() throws(ConfigError) {
        guard let path = parts.invocation.configPath, let bytes = try? FileContents.read(path, bytesMax: ConfigFile.bytesMax),
            ConfigFile(name: path, bytes: bytes).isBlank
        else { return }
        throw ConfigError("config: \(path): has no settings; write {} to reset everything to its default")
    }

    /// The keys for which the file has another value than the flag that wins over it.
    private func fixedKeys(_ config: ServerConfig) throws(ConfigError) -> [String] {
        guard parts.invocation.configPath != nil else { return [] }
        var bare = parts.invocation
        let keys = ServerConfig.keys.filter { key in bare.flags.contains { $0.name == key.flag } }
        bare.flags.removeAll { flag in keys.contains { $0.flag == flag.name } }
        let file = try ServerConfig(bare, environment: ProgramEnvironment.variables, read: FileContents.read)
        // Tenants have no flags.
        let defaults = ServerConfig.differences(file.withoutTenants, ServerConfig())
        let different = ServerConfig.differences(file.withoutTenants, config.withoutTenants)
        return keys.filter { different.contains($0.path) && defaults.contains($0.path) }
            .map { "\($0.path): fixed by --\($0.flag)" }
    }

    private func changedPorts(_ config: ServerConfig) -> [PortSettings] {
        zip(setup.config.ports, config.ports).filter { $0.address != $1.address }.map(\.1)
    }
}
