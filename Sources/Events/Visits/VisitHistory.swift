// The history of access, as a part of `EventFeature`.
//
//     workers' reports ─► OpenVisits ─► EventStore in visits/, VisitCopier ─► other nodes
//
// Visits have their own store, so they never push out an outage, and no reader without an admin key sees one.

import PikoBase
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoReactor
import PikoTelemetry

final class VisitHistory {
    private let parts: any FeatureParts
    let readers: HistoryReaders
    private let store: EventStore
    private let copier: VisitCopier
    private let fetcher: HistoryFetcher
    private var open = OpenVisits()
    /// The visits that were idle at the last review, and have not been ended yet.
    private var idle: [VisitKey] = []
    private var saved = (time: Instant(nanoseconds: 0), hadVisits: false)
    /// After a crash, a visit that was never saved would never end.
    private var hasUnsavedVisit = false
    private var isRunning = false
    private lazy var timer: CallbackTimer = CallbackTimer(parts.loop) { [unowned self] in step() }

    private static let reviewEvery = Duration.seconds(5)
    /// Ends leave in batches that the store and the other nodes can take.
    private static let endsPerStep = 1_000
    /// A node that stops has time for one batch. Its other visits end after its next start.
    private static let lastEndsMax = 4_000
    private static let stepEvery = Duration.milliseconds(100)
    /// Less than `OpenVisits.idleTime`, so a visit's last use is saved before its end is written.
    private static let saveEvery = Duration.seconds(20)
    private static let saveWithoutVisitsEvery = Duration.hours(1)

    /// `events`: the store that holds the changes.
    init(_ parts: any FeatureParts, events: EventStore) {
        self.parts = parts
        readers = HistoryReaders(parts)
        store = EventStore(.visits, in: parts.state)
        copier = VisitCopier(parts)
        let changes = HistoryFetcher.Source(store: events, service: EventOperations.service, subject: EventShare.audit)
        fetcher = HistoryFetcher(parts, sources: [changes, HistoryFetcher.Source(store: store, service: VisitOperations.service)])
    }

    func start(node: String) {
        isRunning = true
        open.node = node
        open.firstNode = node
        store.start { OpenVisitFile.read(in: $0, into: &open, fetchedUntil: &fetcher.fetchedUntil) }
        saved = (parts.loop.now, !open.visits.isEmpty)
        copier.start(storingIn: store)
        // The workers have ended by then.
        parts.beforeLeaving { [unowned self] done in
            let longest = open.visits.sorted { $0.value.seconds > $1.value.seconds }.prefix(Self.lastEndsMax)
            end(longest.map(\.key), ifUnusedSince: UnixTime.now + OpenVisits.idleTime)
            copier.finish(done)
        }
        timer.schedule(after: Self.reviewEvery)
    }

    func stop() {
        isRunning = false
        timer.cancel()
        copier.stop()
        save()
        store.stop()
    }

    var isCopying: Bool { copier.isBusy }

    /// Set it while an upgrade waits.
    func hurry(_ isHurried: Bool) { copier.isHurried = isHurried }

    func peersChanged() { fetcher.review(at: .now) }

    func take(_ reports: [VisitReport]) {
        let now = UnixTime.now
        var lines: [UInt8] = []
        for report in reports { lines += open.note(withoutInventedName(report), at: now) ?? [] }
        if !lines.isEmpty { hasUnsavedVisit = true }
        keep(lines)
    }

    /// A refused user can ask for any name, and must not write it into a stranger's history.
    private func withoutInventedName(_ report: VisitReport) -> VisitReport {
        guard report.visitor.hasPrefix(VisitReport.refusedPrefix), !parts.hasAgent(of: report.endpoint) else { return report }
        var unnamed = VisitReport(visitor: report.visitor, endpoint: VisitKey.merged, address: report.address)
        (unnamed.first, unnamed.last) = (report.first, report.last)
        return unnamed
    }

    private func step() {
        let now = UnixTime.now
        fetcher.review(at: now)
        if idle.isEmpty { idle = open.keys(unusedSince: now - OpenVisits.idleTime) }
        let batch = Array(idle.suffix(Self.endsPerStep))
        idle.removeLast(batch.count)
        end(batch, ifUnusedSince: now - OpenVisits.idleTime)
        timer.schedule(after: idle.isEmpty ? Self.reviewEvery : Self.stepEvery)

        // Large tables are saved less often.
        let hasVisits = saved.hadVisits || !open.visits.isEmpty
        let pause = hasUnsavedVisit ? .zero : hasVisits ? Self.saveEvery : Self.saveWithoutVisitsEvery
        if parts.loop.now - saved.time >= max(pause, .milliseconds(open.visits.count * 3)) { save() }
    }

    private func end(_ keys: [VisitKey], ifUnusedSince time: UnixTime) {
        var lines: [UInt8] = []
        for key in keys { lines += open.end(key, ifUnusedSince: time) ?? [] }
        keep(lines)
    }

    private func keep(_ lines: [UInt8]) {
        if lines.isEmpty { return }
        store.append(lines)
        if isRunning { copier.copy(lines) }
    }

    private func save() {
        hasUnsavedVisit = false
        saved = (parts.loop.now, !open.visits.isEmpty)
        let isInUse = store.storedBytes > 0 || !open.visits.isEmpty || fetcher.fetchedUntil != .zero
        if isInUse { store.save(OpenVisitFile(open, fetchedUntil: fetcher.fetchedUntil)) }
    }

    // MARK: Reports

    func operations(_ resolver: SubjectResolver) -> [Operation] {
        VisitOperations(resolver, store: store, readers: readers) { [unowned self] in open.find($0, at: .now) }.operations
    }

    var problems: [Problem] { store.problems + fetcher.problems(at: .now) }

    func render(into metrics: inout MetricsWriter) {
        metrics.gauge("piko_visits_open", "Visits at this node that have not ended.", UInt64(open.visits.count))
        metrics.counter("piko_visits_merged_total", "Reports of visits that were merged under * at a limit.", open.mergedReports)
        metrics.gauge("piko_visits_stored_bytes", "The size of this node's history of visits.", store.storedBytes)
        metrics.counter("piko_visits_dropped_bytes_total", "Visits that were dropped early because the store was full.", store.lostBytes)
    }
}
