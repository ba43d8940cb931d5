// A reload without new workers: every running worker, including retiring ones, applies the new configuration in place, starting with its next
// request. No connection moves or ends. Each worker gets only what changed, and acknowledges it.
//
// Everything that can fail is done before the first worker is told. If a worker dies meanwhile, its replacement starts with the new
// configuration.

import PikoBase
import PikoConfig
import PikoControl
import PikoReactor
import PikoTelemetry

/// Waits until all workers have applied the configuration.
final class Adaptation {
    private var waiting: Set<UInt32>
    private var timer: CallbackTimer?
    private var done: (_ late: Set<UInt32>) -> Void

    /// A worker that takes longer hangs; its heartbeat finds it.
    private static let timeMax = Duration.seconds(5)

    /// Calls `done` once, later, with the workers that didn't answer in time.
    init(_ loop: Loop, waitingFor workers: Set<UInt32>, _ done: @escaping (_ late: Set<UInt32>) -> Void) {
        waiting = workers
        self.done = done
        timer = CallbackTimer(loop) { [unowned self] in finish() }
        timer?.schedule(after: workers.isEmpty ? .zero : Self.timeMax)
    }

    /// The worker has applied the configuration, or has ended.
    func settled(_ worker: UInt32) {
        guard waiting.remove(worker) != nil, waiting.isEmpty else { return }
        finish()
    }

    private func finish() {
        timer?.cancel()
        let told = done
        done = { _ in }
        told(waiting)
    }
}

/// What a worker needs to know to get from one configuration to another.
private struct SettingsDifference {
    private let new: GenerationSetup
    private let hasOtherSettings: Bool
    private let hasOtherCredentials: Bool
    private let tenants: TenantChanges
    /// Ports with changed keys for tokens.
    private let ports: Set<TokenPort>

    init(from old: GenerationSetup, to new: GenerationSetup) {
        self.new = new
        hasOtherSettings = old.settings != new.settings || old.clusterKeys != new.clusterKeys
        hasOtherCredentials = new.credentials.map { fresh in old.credentials.map { !fresh.isSame(as: $0) } ?? true } ?? false
        tenants = TenantChanges(from: old.config.upstream.tenants, to: new.config.upstream.tenants)
        ports = new.tokenKeys.changes(since: old.tokenKeys)
    }

    /// Sends the changes. They take effect together, with the final `apply`.
    func tell(_ process: WorkerProcess, _ node: Node) {
        let link = process.link
        if hasOtherCredentials { node.tls.give(new, to: link) }
        if hasOtherSettings { link.send(.settings(node.message(new, for: process))) }
        for tenant in tenants.changed { link.send(tenant.message) }
        for id in tenants.gone { link.send(.tenant(id: id, settings: [])) }
        let changed = Set(tenants.changed.map(\.id))
        for message in new.tokenKeys.messages(
            node.keySets, where: { ports.contains($0) || ($0.tenant.isEmpty ? hasOtherSettings : changed.contains($0.tenant)) })
        { link.send(message) }
        link.send(.apply(generation: process.generation))
    }
}

extension Node {
    /// Applies the configuration to the running workers.
    func adapt(
        to new: GenerationSetup, _ ports: [ListenerKind: [ListeningSocket]], _ given: ReloadOutcome,
        _ done: @escaping (ReloadOutcome) -> Void
    ) {
        var outcome = given
        let before = machine.currentGeneration
        handle(.adapt(new.policy))
        setups[machine.currentGeneration] = setups.removeValue(forKey: before)
        processes.renumber(before, as: machine.currentGeneration)
        outcome.generation = machine.currentGeneration
        // Workers look endpoints up by the new rules as soon as they have them.
        registry.configure(new.config)
        let (told, unheard) = tellWorkers(new, changed: outcome.changed) { _ in true }
        outcome.unheard = unheard
        change = .adapting(
            Adaptation(loop, waitingFor: told) { [unowned self] late in
                change = .none
                for worker in late {
                    log.warn(.server, "worker slow to apply the new configuration") { $0.field("slow_worker", UInt64(worker)) }
                }
                configureLimits(new.config)
                log.change(level: new.config.log.level, subsystems: new.config.log.subsystems)
                keySets.want(new.config)
                change(ports)
                logReloaded(outcome)
                parts.services.ready(status: "serving, generation \(outcome.generation)")
                if ports.values.contains(where: { !$0.isEmpty }) { logServing("server ports") }
                cluster?.reconfigure(new.config)
                followRevocations(of: new.config)
                done(outcome)
            })
    }

    /// After a reload with new workers: sends the new configuration to the retiring ones.
    func tellOldWorkers(_ new: GenerationSetup, changed: [String]) -> [String] {
        tellWorkers(new, changed: changed) { [machine] in $0.generation < machine.currentGeneration }.unheard
    }

    /// Sends the changes to workers. Also returns what workers from before an upgrade can't apply.
    func tellWorkers(
        _ new: GenerationSetup, changed: [String], _ isMeant: (WorkerProcess) -> Bool
    ) -> (told: Set<UInt32>, unheard: [String]) {
        var differences: [UInt32: SettingsDifference] = [:]
        var told: Set<UInt32> = []
        var unheard: [String] = []
        for process in processes.workers where process.link.hasGreeted && !machine.isLeaving(process.worker) && isMeant(process) {
            guard process.takesSettings, let old = setups[process.generation] else {
                if !changed.isEmpty {
                    unheard.append(
                        "worker \(process.worker), started before the upgrade, keeps the old values of \(changed.joined(separator: ", "))")
                }
                continue
            }
            let difference = differences[process.generation] ?? SettingsDifference(from: old, to: new)
            differences[process.generation] = difference
            difference.tell(process, self)
            told.insert(process.worker)
        }
        for generation in setups.keys where generation <= machine.currentGeneration { setups[generation] = new }
        return (told, unheard)
    }
}
