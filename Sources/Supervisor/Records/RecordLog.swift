// The file of records in `server.state_dir`. Appending only hands bytes to the kernel; syncs, compactions and polls run on a thread.
//
// Like a `StateFile`, it merges any file at its path that this run has not written, and keeps a copy of a damaged one.

import PikoBase
import PikoFeatureSeam
import PikoNodeState
import PikoReactor
import PikoRecords
import PikoTelemetry

/// Keeps the file in step with a replica.
final class RecordLog {
    private struct Saved: Sendable {
        /// Of the file that is on disk.
        let size: Int
        /// Nil if no marker was due.
        var marking: Result<Void, SystemError>?
    }

    typealias Completion = (_ failure: String?) -> Void

    /// Called when `areRulesLost` has changed.
    var lossChanged: () -> Void = {}
    private let folder: StateFolder
    private let replica: Replica
    private var file: WritableFile?
    /// The folder in which the file was last read or found missing.
    private var directory = ""
    private var marker = Random.number()
    private var size = 0
    private var syncedSize = 0
    /// The bytes behind `size` that a crash has left. The next append removes them.
    private var tornBytes = 0
    private var ruleMarker = RuleMarker() {
        didSet { if ruleMarker.areRulesLost != oldValue.areRulesLost { lossChanged() } }
    }
    /// Whether this run has had a record with a guard.
    private var hasGuards = false
    /// Whether this run has lacked records that the node once had.
    private(set) var wasIncomplete = false
    /// Whether the file says that it stands in for lost records.
    private var isSubstitute = false
    private let polls: DiskQueue
    /// Set if the file was used after the running poll began.
    private var isPollOutdated = false
    /// The memory has records that the file lacks. Only a rewrite ends that.
    private(set) var isBehind = false
    /// Why the file can't be used at present.
    private(set) var failure: String?
    /// A file that can't be read, and so must not be replaced.
    private(set) var isUnreadable = false
    private let writes: DiskQueue
    /// During a rewrite: the frames that the new file still needs.
    private var tail: [UInt8]?
    private var waiting: [Completion] = []
    private var nextRewrite = Instant(nanoseconds: 0)
    private var nextMarker = Instant(nanoseconds: 0)
    /// The file is new and its name is not durable yet, or one damaged byte would cost many records.
    private var wantsRewrite = false
    private var lastFailure = Instant(nanoseconds: 0)
    private var isStopped = false

    static let noFolder = "server.state_dir is not set"
    private static let damageText: StaticString = "the file of records is damaged"
    /// One name is enough, because the memory has replaced all that such a file held.
    private static let unreadableSuffix = StateFolder.lossMark + "unreadable"
    private static let slackBytes = 1 << 20
    private static let frameRecordsMax = 256
    private static let markerRetryTime = Duration.seconds(4)
    /// How long a refused write stays a problem if no other write follows.
    private static let failureMemory = Duration.seconds(60)

    init(in folder: StateFolder, of replica: Replica) {
        self.folder = folder
        self.replica = replica
        polls = DiskQueue(folder.disk)
        writes = DiskQueue(folder.disk)
    }

    var path: String { "\(directory)/\(RecordFile.name)" }
    var markerPath: String { "\(directory)/\(NodeFiles.ruleMarker)" }
    /// The records have had access rules, and the memory may lack some.
    var areRulesLost: Bool { ruleMarker.areRulesLost }

    /// Merges a file that has appeared or changed. It waits for the disk, so call it only at the start and around an append.
    func refresh() {
        if let stall = folder.stall, !isStopped { return answerWaiting(stall) }
        let isCurrent = { [self] in expectation?.holds(in: folder.path()) ?? (directory == folder.path()) }
        if writes.isIdle, !isCurrent() { takeNow(RecordSurvey(of: folder.path())) }
        advance()
    }

    /// The same on a thread. It also retries an unreadable file and a failed write. Call it every few seconds.
    func poll() {
        if !isBehind, !isUnreadable, folder.loop.now - lastFailure >= Self.failureMemory { failure = nil }
        if folder.path().isEmpty { return refresh() }
        guard writes.isIdle, polls.isIdle, !isStopped else { return }
        isPollOutdated = false
        polls.run(at: folder.path()) { [path = folder.path(), expectation] in
            RecordSurvey(of: path, expecting: expectation)
        } then: { [self] survey in
            guard isValid(survey), let bytes = survey.damagedBytes else { return pollEnded(survey, copyFailure: nil) }
            folder.setAside(bytes, of: RecordFile.name, Self.damageText, on: polls) { [self] in pollEnded(survey, copyFailure: $0) }
        }
    }

    private func isValid(_ polled: RecordSurvey) -> Bool { !isPollOutdated && !isStopped && polled.directory == folder.path() }

    private func pollEnded(_ survey: RecordSurvey, copyFailure: String?) {
        guard isValid(survey) else { return }
        take(survey, copyFailure: copyFailure)
        advance()
    }

    func peerSuppliedRules() {
        ruleMarker.peerSuppliedRules()
        refresh()
    }

    /// Waits until the disk has everything. Later writes wait too.
    func stop() {
        isStopped = true
        nextRewrite = folder.loop.now
        writes.finishAll()
        if file != nil { verifyFile() }
        advance()
    }

    /// Polls miss damage that keeps the file's size, and the memory may have the only good copy.
    private func verifyFile() {
        let isOwn = expectation?.holds(in: folder.path()) == true
        let survey = RecordSurvey(of: folder.path())
        switch survey.finding {
        case .unreadable where isOwn: replaceUnreadableFile()
        case .read(_, let contents, _) where isOwn && !contents.isDamaged: break
        default: takeNow(survey)
        }
    }

    /// The file can't be copied, so it moves aside once the disk has the new one.
    private func replaceUnreadableFile() {
        let old = ProgramEnvironment.realPath(path) ?? path
        let kept = old + Self.unreadableSuffix
        let bytes = RecordFile.bytes(of: replica.map, marker: marker, isSubstitute: areRulesLost)
        do throws(SystemError) {
            try FileContents.replace(old, with: bytes) {
                FileContents.move(old, to: kept)
                return FileAccess.isMissing(old)
            }
        } catch {
            return leaveAlone(error.description)
        }
        folder.log.error(.server, "the file of records is unreadable; wrote it again from memory") {
            $0.field("file", path)
            $0.field("kept_as", kept)
            $0.field("hint", "check the disk")
        }
        takeNow(RecordSurvey(of: folder.path()))
    }

    // MARK: Reading

    /// Nil if the file must be read again.
    private var expectation: RecordSurvey.Expectation? {
        isUnreadable ? nil : RecordSurvey.Expectation(directory: directory, file: file, size: size + tornBytes)
    }

    /// Waits for the copy of a damaged file.
    private func takeNow(_ survey: RecordSurvey) {
        take(survey, copyFailure: survey.damagedBytes.flatMap { folder.setAside($0, of: RecordFile.name, Self.damageText) })
    }

    /// `copyFailure`: why no copy of a damaged file could be kept.
    private func take(_ survey: RecordSurvey, copyFailure: String?) {
        isPollOutdated = true
        if exchange(&directory, with: survey.directory) != survey.directory { ruleMarker.folderChanged() }
        ruleMarker.observe(survey.ruleMarker, beside: survey.copy)
        if areRulesLost || survey.copy == .incomplete && replica.map.isEmpty { wasIncomplete = true }
        if survey.copy != .unchanged { forgetFile() }
        switch survey.finding {
        case .unchanged: break
        case .missing: failure = nil
        case .unreadable(let reason): leaveAlone(reason)
        case .read(let bytes, let contents, let opened):
            if let copyFailure { leaveAlone(copyFailure) } else { adopt(bytes, contents, opened) }
            noteGuards(in: contents.map.all)
            replica.load(contents.map)
        }
    }

    private func forgetFile() {
        file = nil
        (size, syncedSize, tornBytes) = (0, 0, 0)
        isUnreadable = false
        isSubstitute = false
        isBehind = !replica.map.isEmpty
    }

    private func adopt(_ bytes: [UInt8], _ contents: RecordFile, _ opened: Result<WritableFile, SystemError>) {
        if contents.map.digest == replica.map.digest { isBehind = false }
        do throws(SystemError) {
            file = try opened.get()
        } catch {
            return leaveAlone(error.description)
        }
        failure = nil
        isSubstitute = contents.isSubstitute
        (marker, size) = contents.isDamaged ? (marker, bytes.count) : (contents.marker, contents.size)
        tornBytes = bytes.count - size
        if contents.isDamaged { isBehind = true }
    }

    private func leaveAlone(_ reason: String) {
        isUnreadable = true
        fail(reason)
    }

    // MARK: Writing

    /// See `ReplicaHost`.
    func append(_ records: [Record], isKept: Bool) -> String? {
        let frame = RecordFile.frame(records, marker: marker)
        let reason = write(frame)
        if reason == nil || isKept {
            tail? += frame
            noteGuards(in: records)
        }
        if reason != nil, isKept { isBehind = true }
        if reason == nil, records.count > max(Self.frameRecordsMax, replica.map.count / 8) { wantsRewrite = true }
        return reason
    }

    private func write(_ frame: [UInt8]) -> String? {
        if directory.isEmpty { return Self.noFolder }
        // The append runs on the loop, so it stays away from a disk that is known to hang.
        if let stall = folder.stall {
            fail(stall)
            return stall
        }
        if isUnreadable || isBehind { return failure }
        isPollOutdated = true
        do throws(SystemError) {
            if file == nil {
                let header = RecordFile.bytes(of: RecordMap(), marker: marker, isSubstitute: areRulesLost)
                try FileContents.replace(path, with: header, isDurable: false, if: { FileStamp(of: path) == nil })
                (file, size, wantsRewrite) = (try WritableFile(path), header.count, true)
            }
            if tornBytes > 0 { try file?.truncate(to: size) }
            tornBytes = 0
            try file?.write(frame, at: size)
            size += frame.count
            failure = nil
        } catch {
            try? file?.truncate(to: size)
            fail(error.description)
        }
        return failure
    }

    /// Reports when the disk has all records. Writes that arrive during one sync share the next.
    func sync(_ done: @escaping Completion) {
        waiting.append(done)
        refresh()
    }

    private func noteGuards(in records: [Record]) {
        if !hasGuards { hasGuards = records.contains(where: \.holdsGuard) }
    }

    private var needsMarker: Bool { ruleMarker.needsWrite(hasRules: hasGuards) }

    private func advance() {
        guard writes.isIdle else { return }
        if directory.isEmpty || isUnreadable { return answerWaiting(failure ?? Self.noFolder) }
        if isSubstitute != areRulesLost { isBehind = true }
        let isWasteful = size > 2 * replica.map.bytes + Self.slackBytes && !isStopped
        if isBehind || wantsRewrite || isWasteful, nextRewrite <= folder.loop.now { return rewrite() }
        if isBehind { return answerWaiting(failure ?? "\(path) is not up to date") }
        let isMarkerDue = needsMarker && (!waiting.isEmpty || nextMarker <= folder.loop.now)
        guard let file, syncedSize < size || isMarkerDue else { return answerWaiting(nil) }
        let header = RecordFile.header(marker: marker, confirmed: size, clock: replica.map.clock)
        start { [size] () throws(SystemError) in
            try file.sync()
            // The header follows the sync, so it never promises more than the disk has.
            try file.write(header, at: 0)
            return size
        }
    }

    private func rewrite() {
        (tail, wantsRewrite) = ([], false)
        isSubstitute = areRulesLost
        start { [map = replica.map, marker, path, isSubstitute] () throws(SystemError) in
            let bytes = RecordFile.bytes(of: map, marker: marker, isSubstitute: isSubstitute)
            try FileContents.replace(path, with: bytes)
            return bytes.count
        }
    }

    /// `work` returns the size of the file that is on disk.
    private func start(_ work: @escaping @Sendable () throws(SystemError) -> Int) {
        let duePath = needsMarker ? markerPath : nil
        let served = exchange(&waiting, with: [])
        isPollOutdated = true
        writes.begin(from: path) { progress -> Result<Saved, SystemError> in
            Result { () throws(SystemError) in
                var saved = Saved(size: try work())
                // The marker follows the records, so that a power cut never leaves it alone.
                guard let duePath else { return saved }
                progress.reach(duePath)
                saved.marking = Result { () throws(SystemError) in try FileContents.replace(duePath, with: []) }
                return saved
            }
        } then: { [self] in
            writeEnded($0, served: served)
        }
        if isStopped { writes.finishAll() }
    }

    private func writeEnded(_ result: Result<Saved, SystemError>, served: [Completion]) {
        let frames = tail.take()
        do throws(SystemError) {
            let saved = try result.get()
            syncedSize = saved.size
            if let frames {
                (size, isBehind) = (syncedSize, true)
                tornBytes = 0
                file = try WritableFile(path)
                try file?.write(frames, at: size)
                (size, isBehind, failure) = (size + frames.count, false, nil)
            }
            let markFailure = saved.marking.flatMap(markingEnded)
            for done in served { done(markFailure) }
        } catch {
            // After a failed sync, the kernel may have dropped the bytes. After a failed compaction, the old file still serves.
            if frames == nil { isBehind = true }
            nextRewrite = folder.loop.now + .seconds(isBehind ? 1 : 60)
            fail(error.description)
            waiting = served + waiting
        }
        refresh()
    }

    /// Returns why the disk lacks the marker.
    private func markingEnded(_ result: Result<Void, SystemError>) -> String? {
        guard case .failure(let error) = result else {
            ruleMarker.written()
            return nil
        }
        nextMarker = folder.loop.now + Self.markerRetryTime
        fail(error.description)
        return failure
    }

    private func answerWaiting(_ failure: String?) {
        let served = waiting
        waiting = []
        for done in served { done(failure) }
    }

    private func fail(_ reason: String) {
        if failure == nil {
            folder.log.error(.server, "cannot store records") {
                $0.field("err", reason)
                $0.field("hint", "check that server.state_dir exists, is writable and has free space")
            }
        }
        (failure, lastFailure) = (reason, folder.loop.now)
    }
}
