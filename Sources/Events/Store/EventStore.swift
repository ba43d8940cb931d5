// This node's events, or its visits. One thread at a time writes and searches the files.
//
// Events wait in memory until the disk has them. Without a state folder, or while the disk fails, they stay there.

import PikoBase
import PikoFeatureSeam
import PikoHelperJobs
import PikoNodeState
import PikoReactor
import PikoTelemetry

/// A file beside a store's lines, which is replaced as a whole.
protocol StoreSnapshot: Sendable {
    func write(in folder: String) throws(SystemError)
}

/// No failure of it stops the node.
final class EventStore {
    enum Contents {
        case events, visits
    }

    /// One turn at the disk.
    private struct Work: Sendable {
        var archive: EventArchive
        /// These two are emptied once they are stored.
        var events: EventLines
        var snapshot: (any StoreSnapshot)?
        var searches: [EventSearch]
        var failure: String?

        func done(at now: UnixTime) -> Work {
            var work = self
            work.archive.refresh(at: now)
            work.archive.run(&work.searches)
            for index in searches.indices { work.searches[index].scan(events) }
            do throws(SystemError) {
                try work.archive.append(events, at: now)
                work.events = EventLines()
                if snapshot != nil { try archive.createFolder() }
                try snapshot?.write(in: archive.folder)
                work.snapshot = nil
            } catch {
                work.failure = error.description
            }
            return work
        }
    }

    private let contents: Contents
    private let state: StateFolder
    private var archive = EventArchive(folder: "")
    private var unwritten = EventLines()
    private var unsaved: (any StoreSnapshot)?
    private var questions: [(search: EventSearch, done: (EventLines) -> Void)] = []
    private var running: (job: BackgroundJob<Work>, askers: [(EventLines) -> Void])?
    private var failure: (text: String, since: UnixTime)?
    private var damagedSnapshot: (file: String, time: UnixTime)?
    private var droppedBytes = 0
    private var isStopped = false
    private lazy var timer: CallbackTimer = CallbackTimer(state.loop) { [unowned self] in advance() }

    private static let memoryBytesMax = 1 << 20
    private static let questionsMax = 16
    private static let retryPause = Duration.seconds(5)
    /// How long lost events stay a listed problem.
    private static let lossMemory = Duration.hours(1)

    init(_ contents: Contents, in state: StateFolder) {
        self.contents = contents
        self.state = state
    }

    private var folder: String? {
        state.path().isEmpty ? nil : "\(state.path())/\(contents == .events ? NodeFiles.events : NodeFiles.visits)"
    }

    /// `readSnapshot` gets the folder, and returns false if the file is damaged.
    func start(readSnapshot: (String) -> Bool) {
        isStopped = false
        guard let folder, FileContents.isDirectory(folder) else { return }
        if !readSnapshot(folder) {
            damagedSnapshot = (contents == .events ? ConditionFile.path(in: folder) : OpenVisitFile.path(in: folder), .now)
        }
        timer.schedule(after: .zero)
    }

    /// Waits until the disk has everything.
    func stop() {
        isStopped = true
        finish()
        if hasWork { advance() }
        timer.cancel()
    }

    func append(_ line: some Collection<UInt8>) {
        if line.isEmpty { return }
        unwritten.bytes += line
        boundMemory()
        advanceSoon()
    }

    func save(_ snapshot: some StoreSnapshot) {
        guard folder != nil else { return }
        unsaved = snapshot
        advanceSoon()
    }

    /// Returns false if too many questions wait.
    func find(_ question: EventQuestion, done: @escaping (EventLines) -> Void) -> Bool {
        guard questions.count < Self.questionsMax else { return false }
        questions.append((EventSearch(question), done))
        advance()
        return true
    }

    private var hasWork: Bool { !unwritten.bytes.isEmpty || unsaved != nil || !questions.isEmpty }

    private func boundMemory() { droppedBytes += unwritten.trim(to: Self.memoryBytesMax) }

    private func advanceSoon() {
        if isStopped { return advance() }
        if !timer.isScheduled { timer.schedule(after: failure == nil ? .milliseconds(50) : Self.retryPause) }
    }

    private func advance() {
        guard running == nil else { return }
        let asked = exchange(&questions, with: [])
        guard let folder else {
            failure = nil
            for var question in asked {
                question.search.scan(unwritten)
                question.done(question.search.result)
            }
            return
        }
        if archive.folder != folder { archive = EventArchive(folder: folder) }
        let events = exchange(&unwritten, with: EventLines())
        let work = Work(archive: archive, events: events, snapshot: unsaved.take(), searches: asked.map { $0.search })
        let job = BackgroundJob { work.done(at: .now) }
        running = (job, asked.map { $0.done })
        if isStopped { return finish() }
        do throws(SystemError) {
            try job.start(state.loop) { [unowned self, weak job] in if running?.job === job { finish() } }
        } catch {
            finish()
        }
    }

    private func finish() {
        guard let (job, askers) = running.take() else { return }
        let work = job.finish()
        archive = work.archive
        unwritten.bytes = work.events.bytes + unwritten.bytes
        boundMemory()
        unsaved = unsaved ?? work.snapshot
        let since = failure?.since ?? .now
        failure = work.failure.map { ($0, since) }
        for (done, search) in zip(askers, work.searches) { done(search.result) }
        guard hasWork, !isStopped else { return }
        if questions.isEmpty { advanceSoon() } else { timer.schedule(after: .zero) }
    }

    // MARK: Reports

    var problems: [Problem] {
        var found: [(since: UnixTime, text: String)] = []
        if let (file, time) = archive.damage ?? damagedSnapshot {
            found.append((time, "some stored \(contents) are damaged or unreadable (\(file)); the others still count. Check the disk"))
        }
        if let (share, time) = archive.overflow {
            let advice = contents == .events ? "see piko events for why" : "see piko events --visits for why"
            let text = "the store of \(contents) is full, so it has dropped the oldest of \(EventShare.phrase(share)); \(advice)"
            found.append((time, text))
        }
        found.removeAll { UnixTime.now - $0.since > Self.lossMemory }
        if let failure {
            let text = "can't store \(contents) (\(failure.text)); the latest stay in memory. Free space or fix the folder"
            found.append((failure.since, text))
        }
        return found.map { Problem(.events, .warning, since: UInt64($0.since.seconds), VisibleText.escaping($0.text)) }
    }

    var storedBytes: UInt64 { UInt64(archive.size + unwritten.bytes.count) }
    var lostBytes: UInt64 { UInt64(droppedBytes + archive.droppedBytes) }
}
