// Watches the node's own health: features, disk, descriptors, workers and lost nodes. The status route, the log and the metrics all
// report from this one list.

import PikoBase
import PikoConfig
import PikoFeatureSeam
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// The problems that the supervisor can see.
final class ProblemWatch {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let memory: NodeMemory
    private let registry: Registry
    private let pool: WorkerPool
    private let features: [any NodeFeature]
    private let cluster: () -> Cluster?
    private var shortages = Episode(endingAfter: .seconds(60))
    private var droppedLines = Episode(endingAfter: .seconds(60))
    private var failedStarts = Episode(endingAfter: .seconds(60))
    private var overload = OverloadWatch()
    private var diskSince: UInt64?
    private var oldWorkersSince: UInt64?
    private var certificatesSince: [[String]: UInt64] = [:]
    private let started = SystemClock.unixNanoseconds / 1_000_000_000
    /// The problems that are in the log already.
    private var logged: [[String]: Problem.Kind] = [:]

    private static let mistakesMax = 100
    /// Other problems get a log line where they happen.
    private static let loggedKinds: Set<Problem.Kind> = [
        .certificate, .stateFolder, .descriptorLimit, .workerStalled, .records, .oldWorkers, .oldNode, .events, .webhook, .overloaded,
    ]
    /// Only workers know the other kinds.
    private static let ownKinds = loggedKinds.union([
        .workerFailed, .logDropped, .nodeLost, .configuration, .stateLost, .duplicateDevice, .tokenExpiring, .events, .webhook,
    ])

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, memory: NodeMemory, registry: Registry, pool: WorkerPool,
        features: [any NodeFeature], cluster: @escaping () -> Cluster?
    ) {
        self.cluster = cluster
        self.features = features
        self.parts = parts
        self.lifecycle = lifecycle
        self.memory = memory
        self.registry = registry
        self.pool = pool
    }

    /// Returns the current problems, and logs those that are new or over.
    @discardableResult
    func check() -> [Problem] {
        var problems = backdated(features.flatMap { $0.problems })
        problems += overloadProblems() + diskProblems() + counterProblems() + workerProblems() + oldWorkers() + lostNodes()
        problems += configurationProblems() + parts.state.problems + parts.disk.problems + missingCluster()
        var current: [[String]: Problem.Kind] = [:]
        for problem in problems where Self.loggedKinds.contains(problem.kind) {
            // A text may hold a time, so it does not identify its problem.
            let key = [problem.kind.rawValue, problem.severity.rawValue, problem.kind == .certificate ? file(of: problem) : ""]
            guard current.updateValue(problem.kind, forKey: key) == nil, logged[key] == nil else { continue }
            parts.log.warn(.server, "this node has a problem") {
                $0.field("problem", problem.kind.rawValue)
                $0.field("severity", problem.severity.rawValue)
                $0.field("err", problem.text)
            }
        }
        for kind in Set(logged.values).subtracting(current.values) {
            parts.log.info(.server, "a problem of this node is over") { $0.field("problem", kind.rawValue) }
        }
        logged = current
        return problems
    }

    /// A certificate's problem carries the time of its last attempt, or of the report. This keeps the earliest time while it lasts.
    private func backdated(_ problems: [Problem]) -> [Problem] {
        var (problems, starts) = (problems, [[String]: UInt64]())
        for (index, problem) in problems.enumerated() where problem.kind == .certificate {
            let key = [problem.severity.rawValue, file(of: problem)]
            problems[index].since = min(problem.since, certificatesSince[key] ?? .max)
            starts[key] = problems[index].since
        }
        certificatesSince = starts
        return problems
    }

    func render(into metrics: inout MetricsWriter) {
        let problems = check()
        overload.render(registry.processes.workers, into: &metrics)
        metrics.family("piko_problems", .gauge, "The node's current problems, as piko server status problems lists them.")
        for kind in Problem.Kind.allCases where Self.ownKinds.contains(kind) {
            for severity in Problem.Severity.allCases {
                let count = problems.count { $0.kind == kind && $0.severity == severity }
                metrics.value(UInt64(count), [("problem", kind.rawValue), ("severity", severity.rawValue)])
            }
        }
    }

    private var now: Instant { parts.loop.now }

    private func unixSeconds(_ instant: Instant) -> UInt64 {
        let unix = SystemClock.unixNanoseconds
        return (unix - min(unix, (now - instant).clampedNanoseconds)) / 1_000_000_000
    }

    private func file(of problem: Problem) -> String { String(problem.text.prefix { $0 != "(" }) }

    /// The mistakes that the start went on with. Those that deny access come first.
    private func configurationProblems() -> [Problem] {
        let all = lifecycle.setup.config.tolerated.map { mistake in
            let effect =
                !mistake.tenant.isEmpty ? "tenant \(mistake.tenant) is disabled: " : mistake.closesPort ? "access is denied: " : ""
            return Problem(.configuration, effect.isEmpty ? .warning : .critical, since: started, effect + mistake.message)
        }
        return Array((all.filter { $0.severity == .critical } + all.filter { $0.severity == .warning }).prefix(Self.mistakesMax))
    }

    private func missingCluster() -> [Problem] {
        guard cluster() == nil else { return [] }
        let text = "this node is in no cluster, because it could not take over its gossip port; restart it"
        return [Problem(.configuration, .critical, since: started, text)]
    }

    private func diskProblems() -> [Problem] {
        let folder = lifecycle.setup.config.stateFolder
        var shortage: (isFull: Bool, text: String)?
        parts.state.measureSpace()
        do throws(SystemError) {
            shortage = try parts.state.space?.get().shortage
        } catch {
            shortage = (true, SystemError.text(of: error.code))
        }
        // A quota or a failing disk shows only when something is written.
        if !folder.isEmpty, shortage?.isFull != true, let failure = parts.state.failure { shortage = (true, failure) }
        diskSince = shortage == nil ? nil : diskSince ?? unixSeconds(now)
        guard let shortage, let diskSince else { return [] }
        let text =
            shortage.isFull
            ? "can't write to server.state_dir \(folder): \(shortage.text). A restart would lose usage totals and other state; free space or fix the folder"
            : "server.state_dir \(folder): \(shortage.text); free some space"
        return [Problem(.stateFolder, shortage.isFull ? .critical : .warning, since: diskSince, text)]
    }

    private func counterProblems() -> [Problem] {
        // Slab 0 is the supervisor's, and keeps the counts of ended workers.
        func total(_ counter: Counter) -> UInt64 {
            registry.processes.workers.reduce(memory.region.slab(0).value(counter.rawValue)) { $0 &+ $1.gauge(counter) }
        }
        shortages.follow(total(.descriptorShortages) &+ total(.acceptPauses), at: now)
        if pool.dispatcher.isFull { shortages.note(at: now) }
        droppedLines.follow(total(.logLinesDropped), at: now)
        failedStarts.follow(total(.workerStartFailures), at: now)
        let limit = parts.room.budget.limit
        let found: [(Episode, Problem.Kind, Problem.Severity, String)] = [
            (
                shortages, .descriptorLimit, .critical,
                "out of file descriptors (\(limit) per process), so connections wait or fail; raise LimitNOFILE (ulimit -n) or server.workers"
            ),
            (droppedLines, .logDropped, .warning, "log lines are dropped; the log's disk is full, or its reader is too slow"),
            (failedStarts, .workerFailed, .critical, "can't start a worker; check the limits on descriptors, processes and memory"),
            (pool.repairs, .workerFailed, .warning, "a worker lacked certificates or a socket; check the limits on descriptors and memory"),
        ]
        return found.compactMap { episode, kind, severity, text in
            episode.since(at: now).map { Problem(kind, severity, since: unixSeconds($0), text) }
        }
    }

    private func overloadProblems() -> [Problem] {
        let all = [Counters(slab: memory.region.slab(0))] + registry.processes.workers.map(\.counters)
        overload.checkSockets(of: registry.processes.workers, at: now)
        let found = overload.check(at: now) { counter in all.reduce(0) { $0 &+ $1.value(overload: counter) } }
        guard let found else { return [] }
        return [Problem(.overloaded, .warning, since: unixSeconds(found.since), found.text)]
    }

    private func workerProblems() -> [Problem] {
        var problems = registry.processes.workers.filter(\.isStalled).map { process in
            Problem(
                .workerStalled, .critical, since: unixSeconds(process.askedAt),
                "worker \(process.worker) (process \(process.child.pid)) doesn't answer, so its requests hang; it will be replaced")
        }
        if pool.losses.since(at: now) != nil, let last = pool.losses.last {
            let others = pool.losses.count > 1 ? " (\(pool.losses.count) workers in a row)" : ""
            problems.append(
                Problem(
                    .workerFailed, .warning, since: unixSeconds(last),
                    "\(pool.lastLoss) and was replaced\(others); its connections were lost. The log has details"))
        }
        return problems
    }

    /// Warns while a quarter of `reload.max_generations` is left, or one generation.
    private func oldWorkers() -> [Problem] {
        let count = lifecycle.machine.livingGenerations.count
        let limit = lifecycle.setup.policy.generationsMax
        let isNear = count > 1 && limit - count <= max(1, limit / 4)
        oldWorkersSince = isNear ? oldWorkersSince ?? unixSeconds(now) : nil
        guard let oldWorkersSince else { return [] }
        let text = """
            long connections keep \(count) generations of workers alive, and upgrades are refused at reload.max_generations (\(limit)); \
            raise it, or set reload.drain_timeout
            """
        return [Problem(.oldWorkers, .warning, since: oldWorkersSince, text)]
    }

    /// `Membership` reports the nodes that have a record.
    private func lostNodes() -> [Problem] {
        let others = registry.unreachableSince.filter { parts.records.members[$0.key] == nil && !parts.records.isRemoved($0.key) }
        return others.filter { registry.routes.remote.node($0.key) == nil && now - $0.value < Problem.lossMemory }.map {
            Problem(
                .nodeLost, .warning, of: .node($0.key), since: unixSeconds($0.value),
                "this node became unreachable and was removed from the cluster; check its machine and network")
        }
    }
}
