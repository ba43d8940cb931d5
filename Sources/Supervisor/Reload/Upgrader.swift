// The steps of an upgrade. The old program checks that it can upgrade, runs a trial (`UpgradeTask`), finishes what is running
// (`RunningWork`) and hands the node over (`Handover`). The new program then starts its own workers, and rolls back if they fail.

import PikoBase
import PikoConfig
import PikoFeatureSeam
import PikoJSON
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Runs upgrades.
final class Upgrader {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let handover: Handover
    private let reloader: Reloader
    private let tenants: TenantStore
    private let keys: TokenKeyWatcher
    private let revocations: RevocationWatcher
    private let work: RunningWork
    private let features: [any NodeFeature]
    private let cluster: () -> Cluster?

    /// The audit log's word for an upgrade that left the previous version running.
    static let refusedAction = "node.upgrade-refused"

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, handover: Handover, reloader: Reloader, tenants: TenantStore, keys: TokenKeyWatcher,
        revocations: RevocationWatcher, work: RunningWork, features: [any NodeFeature], cluster: @escaping () -> Cluster?
    ) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.handover = handover
        self.reloader = reloader
        self.tenants = tenants
        self.keys = keys
        self.revocations = revocations
        self.work = work
        self.features = features
        self.cluster = cluster
    }

    /// Upgrades to the programs at `path`, which names `piko` or its folder. The default is the folder that the node started from.
    /// `reply` receives only failures; the new program reports success.
    func start(to path: String?, reply: @escaping (JSONValue) -> Void) {
        if tenants.isUpdating { return tenants.afterUpdate { [unowned self] in start(to: path, reply: reply) } }
        guard lifecycle.change.isNone, lifecycle.machine.mayReload else {
            return sayNotUpgraded(lifecycle.change.conflict(forUpgrade: true) ?? "the node is \(lifecycle.machine.stateName)", reply)
        }
        do throws(StartError) {
            try reloader.checkRoom(lifecycle.setup.policy)
        } catch {
            return sayNotUpgraded(error.description, reply)
        }
        if let problem = findProblem() { return sayNotUpgraded(problem, reply) }
        parts.services.status("upgrading")
        parts.log.info(.server, "upgrading") { $0.field("version", BuildInfo.version) }
        do throws(SystemError) {
            let folder = try Self.folder(of: path) ?? parts.folder
            let (supervisor, worker) = (try Self.program("\(folder)/piko-supervisor"), try Self.program("\(folder)/piko-worker"))
            let task = UpgradeTask(parts, supervisor: supervisor, worker: worker) { [unowned self] result in
                switch result {
                case .failure(let error):
                    // A program that fails its trial doesn't say its version, and the previous one can't explain a key that it lacks.
                    let obstacles = ReleaseWatch.text(of: features.flatMap { $0.rollbackObstacles })
                    let hint = obstacles.map { ". If this is a rollback: version \(BuildInfo.previousVersion) \($0)" }
                    upgradeFailed(error.description + (hint ?? ""), reply)
                case .success(let report) where TrialReport(json: report).release < .previous:
                    let version = report["version"]?.string ?? "?"
                    let rule = "a node can go back only to \(BuildInfo.previousVersion) (docs/upgrading.md)"
                    upgradeFailed("version \(version) is too old; \(rule)", reply)
                case .success(let report):
                    if let reason = features.compactMap({ $0.objection(toProgram: report) }).first { return upgradeFailed(reason, reply) }
                    handOver(to: supervisor, worker: worker, report: report, reply)
                }
            }
            lifecycle.change = .upgrading(task)
            try task.start(handover.state(), cluster())
        } catch {
            upgradeFailed("\(error)", reply)
        }
    }

    /// Why the next program could not go on where this one stops.
    private func findProblem() -> String? {
        // The new program would read the file and know nothing of the last good list.
        if let problem = revocations.list.problem { return "server.revoked_tokens_file: \(problem)" }
        parts.disk.waiting { keys.refresh() }
        return lifecycle.setup.tokenKeys.problemOfKeptKeys ?? handover.descriptorProblem
    }

    private func handOver(to supervisor: HeldProgram, worker: HeldProgram, report: JSONValue, _ reply: @escaping (JSONValue) -> Void) {
        lifecycle.change = .upgrading(work)
        work.finish(mayRefuse: true) { [unowned self] reason in
            if let problem = reason ?? findProblem() { return upgradeFailed(problem, reply) }
            parts.log.info(.server, "the new program passed its trial run and takes over now") {
                $0.field("new_version", report["version"]?.string ?? "?")
            }
            handover.upgrade(to: supervisor, worker: worker)
        }
    }

    /// A node that is told to end meanwhile ends as this program.
    private func goBack(to program: HeldProgram, reason: String, _ reply: @escaping (JSONValue) -> Void) {
        lifecycle.change = .upgrading(work)
        work.finish(mayRefuse: false) { [unowned self] interruption in
            guard interruption == nil else { return upgradeFailed(reason, reply) }
            handover.replace(with: program.description, .back, reason: reason)
        }
    }

    private func upgradeFailed(_ reason: String, _ reply: (JSONValue) -> Void) {
        lifecycle.change = .none
        work.resume()
        sayNotUpgraded(reason, reply)
    }

    private func sayNotUpgraded(_ reason: String, _ reply: (JSONValue) -> Void) {
        if lifecycle.machine.isServing { parts.services.status("serving; not upgraded: \(reason)") }
        parts.log.error(.server, "not upgraded; keeping the previous version") { $0.field("err", reason) }
        reply(.object([JSONMember("error", .string(reason))]))
    }

    private static func folder(of path: String?) throws(SystemError) -> String? {
        guard let path else { return nil }
        if FileContents.isDirectory(path) { return path }
        guard let slash = path.lastIndex(of: "/") else { return "." }
        return slash == path.startIndex ? "" : String(path[..<slash])
    }

    private static func program(_ path: String) throws(SystemError) -> HeldProgram {
        try FileContents.checkExecutable(path)
        return try HeldProgram(path: path)
    }

    /// Finishes the upgrade after the exec. Answers at once after a rollback, and otherwise when this program's workers serve.
    func settle(_ state: TakenState, _ takeOver: TakeOver, before: HeldProgram, workersBefore: HeldProgram, answers: [(JSONValue) -> Void])
    {
        func tell(_ answer: JSONValue) { for give in answers { give(answer) } }
        handover.report(dropped: state.droppedCount)
        if takeOver.mode == .back {
            parts.log.error(.server, "not upgraded; keeping the previous version") { $0.field("err", takeOver.reason) }
            parts.audit.note(action: Self.refusedAction, object: "", author: "new program", detail: takeOver.reason)
            return tell(.object([JSONMember("error", .string(takeOver.reason))]))
        }
        parts.log.info(.server, "took the node over") { $0.field("from_version", state.writtenBy) }
        handover.keepForRollback(state, supervisor: before, worker: workersBefore)
        do throws(ConfigError) {
            reloader.begin(try tenants.readConfigWithTenants(), .ofNewProgram, ReloadOutcome()) { [self] outcome in
                if let failure = outcome.failure {
                    guard lifecycle.machine.isServing else { return tell(.object([JSONMember("error", .string(failure))])) }
                    return goBack(to: before, reason: failure, tell)
                }
                handover.commit()
                parts.services.ready(status: "serving, version \(BuildInfo.version)")
                parts.log.info(.server, "upgraded") { $0.field("version", BuildInfo.version) }
                tell(
                    .object([
                        JSONMember("version", .string(BuildInfo.version)), JSONMember("from_version", .string(state.writtenBy)),
                        JSONMember("generation", .integer(Int64(outcome.generation))),
                    ]))
            }
        } catch {
            goBack(to: before, reason: error.description, tell)
        }
    }
}
