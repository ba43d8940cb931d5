// Reports what a change does to the cluster's connected endpoints. Gossip has told this node of all of them, so it asks no other node.
//
// The supervisor accepts no client while it compares, so it works in short slices.

import PikoAuthentication
import PikoBase
import PikoDocuments
import PikoFeatureSeam
import PikoOwners
import PikoReactor
import PikoServerSettings

/// Works on one report at a time.
final class AccessReporter {
    /// The state before a change. The change itself may disconnect agents.
    struct Baseline {
        let map: AccessMap
        let offers: AgentOffers
        let endpoints: [String]
        /// Whether the change can affect an endpoint.
        let isConcerned: (_ endpoint: String) -> Bool
    }

    private final class Job {
        let before: Baseline
        let after: AccessMap
        let deadline: Instant = SystemClock.now + AccessReporter.reportTime
        let done: (AccessReport) -> Void
        var remaining: ArraySlice<String>
        /// Connected or not.
        var standIns: ArraySlice<(name: String, route: OwnedRoute)>
        var notes: [String] = []
        var tally = AccessTally()
        private var comparison = WayComparison()

        init(_ before: Baseline, _ after: AccessMap, done: @escaping (AccessReport) -> Void) {
            self.before = before
            self.after = after
            self.done = done
            remaining = before.endpoints[...]
            standIns = after.plannedRoutes.flatMap { route in route.standIns.map { (name: $0, route: route) } }[...]
        }

        var isDone: Bool { remaining.isEmpty && standIns.isEmpty }

        func step() {
            if let name = remaining.popFirst() { return compare(name) }
            guard let (name, route) = standIns.popFirst(), before.isConcerned(name) || before.isConcerned(route.main) else { return }
            let kind = before.offers.kind(ExactName(name))
            guard let note = RouteReport.note(on: name, of: route, kind: kind, in: after) else { return }
            let former = before.map.standIns[name]?.first { $0.name == route.name }
            if note != former.flatMap({ RouteReport.note(on: name, of: $0, kind: kind, in: before.map) }) { notes.append(note) }
            if notes.count == AccessReporter.notesMax { standIns = [] }
        }

        private func compare(_ name: String) {
            let oldFacts = before.map.facts(of: name, before.offers)
            let newFacts = after.facts(of: name, before.offers)
            let old = before.map.exposure(of: oldFacts).all
            let new = after.exposure(of: newFacts).all
            let effects = comparison.effects(from: old, to: new)
            let getsGuard = effects.keys.contains { [.needsToken, .needsLogin, .narrowed].contains($0) }
            // That changes nothing for a TCP endpoint, but the operator may expect it to close the endpoint's port.
            let turnsPrivate = oldFacts.tenant?.isPublic == true && newFacts.tenant?.isPublic == false
            if getsGuard || turnsPrivate { tally.countEntriesLeftOpen(to: name, before: old, after: new) }
            tally.count(name, of: before.map.owners.owner(ofEndpoint: name), effects)
        }
    }

    let offers: () -> AgentOffers
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let registry: Registry
    private let owners: OwnerTable
    private let guards: GuardTable
    private var jobs: [Job] = []
    private lazy var timer: CallbackTimer = CallbackTimer(parts.loop) { [unowned self] in work() }

    private static let notesMax = 8
    private static let sliceTime = Duration.milliseconds(4)
    private static let pause = Duration.milliseconds(2)
    /// Callers wait only so long for an answer. The report counts the endpoints that are left then.
    private static let reportTime = Duration.seconds(5)

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, registry: Registry, owners: OwnerTable, guards: GuardTable,
        offers: @escaping () -> AgentOffers
    ) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.registry = registry
        self.owners = owners
        self.guards = guards
        self.offers = offers
    }

    var current: AccessMap {
        AccessMap(lifecycle.setup.config, owners: owners.names, guards: guards.lists) { [owners] user in
            owners.index.users(named: user).contains(where: \.isSuspended)
        }
    }

    func baseline(of isConcerned: @escaping (_ endpoint: String) -> Bool = { _ in true }) -> Baseline {
        let local = registry.routes.localCounts.filter { $0.count > 0 && isConcerned($0.endpoint) }.map { $0.endpoint }
        let remote = registry.routes.remote.endpoints.filter { isConcerned($0) && registry.routes.localCount($0) == 0 }
        let endpoints = local + remote
        return Baseline(
            map: current, offers: endpoints.isEmpty ? AgentOffers(kind: { _ in nil }, claims: [:]) : offers(), endpoints: endpoints,
            isConcerned: isConcerned)
    }

    /// Calls `done` once, now or later.
    func compare(_ before: Baseline, with after: AccessMap, done: @escaping (AccessReport) -> Void) {
        let job = Job(before, after, done: done)
        if job.isDone { return finish(job) }
        jobs.append(job)
        if !timer.isScheduled { timer.schedule(after: Self.pause) }
    }

    private func work() {
        guard let job = jobs.first else { return }
        let end = SystemClock.now + Self.sliceTime
        while !job.isDone {
            job.step()
            if SystemClock.now >= end { break }
        }
        if job.isDone || SystemClock.now >= job.deadline { finish(jobs.removeFirst()) }
        if !jobs.isEmpty { timer.schedule(at: SystemClock.now + Self.pause) }
    }

    private func finish(_ job: Job) {
        var report = AccessReport()
        report.changes = job.tally.changes
        report.stillOpen = job.tally.stillOpen
        report.stillOpenCount = job.tally.stillOpenCount
        report.notes = job.notes
        report.unchecked = job.remaining.count
        report.unreachable = parts.records.roster.ids(.unreachable)
        job.done(report)
    }
}
