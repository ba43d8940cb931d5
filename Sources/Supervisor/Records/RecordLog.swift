// The file of records in `server.state_dir`. Appending only hands bytes to the kernel; syncs and compactions run on a thread.
//
// Like a `StateFile`, it merges any file at its path that this run has not written, and keeps a copy of a damaged one.

import Glibc
import PikoBase
import PikoReactor
import PikoRecords
import PikoTelemetry

/// Keeps the file in step with a replica.
final class RecordLog {
    private typealias Job = BackgroundJob<Result<Int, SystemError>>
    typealias Completion = (_ failure: String?) -> Void

    private let folder: StateFolder
    private let replica: Replica
    private var file: WritableFile?
    /// The folder in which the file was last read or found missing.
    private var directory = ""
    private var marker = Random.number()
    private var size = 0
    private var syncedSize = 0
    /// The memory has records that the file lacks. Only a rewrite ends that.
    private(set) var isBehind = false
    /// Why the file can't be used at present.
    private(set) var failure: String?
    /// A file that can't be read, and so must not be replaced.
    private var isUnreadable = false
    private var running: (job: Job, waiting: [Completion])?
    /// During a rewrite: the frames that the new file still needs.
    private var tail: [UInt8]?
    private var waiting: [Completion] = []
    private var nextRewrite = Instant(nanoseconds: 0)
    /// The file is new and its name is not durable yet, or one damaged byte would cost many records.
    private var wantsRewrite = false
    private var lastFailure = Instant(nanoseconds: 0)
    private var isStopped = false

    static let noFolder = "server.state_dir is not set"
    private static let slackBytes = 1 << 20
    private static let frameRecordsMax = 256
    private static let rereadTime = Duration.seconds(4)
    /// How long a refused write stays a problem if no other write follows.
    private static let failureMemory = Duration.seconds(60)

    init(in folder: StateFolder, of replica: Replica) {
        self.folder = folder
        self.replica = replica
    }

    private var path: String { "\(directory)/\(RecordFile.name)" }

    /// Merges a file that has appeared or changed, and repeats a write that failed. Call it every few seconds.
    func refresh() {
        let quiet = folder.loop.now - lastFailure
        if running == nil, !isInPlace, !isUnreadable || quiet >= Self.rereadTime { read() }
        if !isBehind, !isUnreadable, quiet >= Self.failureMemory { failure = nil }
        advance()
    }

    /// Waits until the disk has everything. Later writes wait too.
    func stop() {
        isStopped = true
        nextRewrite = folder.loop.now
        finishJob()
        advance()
    }

    // MARK: Reading

    private var isInPlace: Bool {
        directory == folder.path() && !isUnreadable && (file?.isInPlace(size: size) ?? (directory.isEmpty || FileStamp(of: path) == nil))
    }

    private func read() {
        (directory, file, size, syncedSize, isUnreadable) = (folder.path(), nil, 0, 0, false)
        isBehind = !replica.map.isEmpty
        guard !directory.isEmpty else { return failure = nil }
        let (bytes, contents): ([UInt8], RecordFile)
        do {
            bytes = try FileContents.readFile(path, bytesMax: RecordFile.bytesMax)
            contents = try RecordFile(reading: bytes)
        } catch {
            if let error = error as? SystemError, error.code == ENOENT || error.code == ENOTDIR { return failure = nil }
            isUnreadable = true
            return fail("\(error)")
        }
        defer { replica.load(contents.map) }
        if contents.isDamaged, let reason = folder.setAside(bytes, of: RecordFile.name, "the file of records is damaged") {
            isUnreadable = true
            return fail(reason)
        }
        do throws(SystemError) {
            let opened = try WritableFile(path)
            if !contents.isDamaged, contents.size < bytes.count { try opened.truncate(to: contents.size) }
            (file, failure) = (opened, nil)
            (marker, size) = contents.isDamaged ? (marker, bytes.count) : (contents.marker, contents.size)
            if contents.isDamaged { isBehind = true }
        } catch {
            isUnreadable = true
            fail(error.description)
        }
    }

    // MARK: Writing

    /// See `ReplicaHost`.
    func append(_ records: [Record], isKept: Bool) -> String? {
        let frame = RecordFile.frame(records, marker: marker)
        let reason = write(frame)
        if reason == nil || isKept { tail? += frame }
        if reason != nil, isKept { isBehind = true }
        if reason == nil, records.count > max(Self.frameRecordsMax, replica.map.count / 8) { wantsRewrite = true }
        return reason
    }

    private func write(_ frame: [UInt8]) -> String? {
        if directory.isEmpty { return Self.noFolder }
        if isUnreadable || isBehind { return failure }
        do throws(SystemError) {
            if file == nil {
                let header = RecordFile.bytes(of: RecordMap(), marker: marker)
                try FileContents.replace(path, with: header, isDurable: false, if: { FileStamp(of: path) == nil })
                (file, size, wantsRewrite) = (try WritableFile(path), header.count, true)
            }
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

    private func advance() {
        guard running == nil else { return }
        if directory.isEmpty || isUnreadable { return answerWaiting(failure ?? Self.noFolder) }
        let isWasteful = size > 2 * replica.map.bytes + Self.slackBytes && !isStopped
        if isBehind || wantsRewrite || isWasteful, nextRewrite <= folder.loop.now { return rewrite() }
        if isBehind { return answerWaiting(failure ?? "\(path) is not up to date") }
        guard let file, syncedSize < size else { return answerWaiting(nil) }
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
        start { [map = replica.map, marker, path] () throws(SystemError) in
            let bytes = RecordFile.bytes(of: map, marker: marker)
            try FileContents.replace(path, with: bytes)
            return bytes.count
        }
    }

    /// `work` returns the size of the file that is on disk.
    private func start(_ work: @escaping @Sendable () throws(SystemError) -> Int) {
        let job = Job { Result(catching: work) }
        (running, waiting) = ((job, waiting), [])
        let ended = { [weak self] in if self?.running?.job === job { self?.finishJob() } }
        if isStopped || (try? job.start(folder.loop, ended: ended)) == nil { finishJob() }
    }

    private func finishJob() {
        guard let (job, served) = running.take() else { return }
        let frames = tail.take()
        do throws(SystemError) {
            syncedSize = try job.finish().get()
            if let frames {
                (size, isBehind) = (syncedSize, true)
                file = try WritableFile(path)
                try file?.write(frames, at: size)
                (size, isBehind, failure) = (size + frames.count, false, nil)
            }
            for done in served { done(nil) }
        } catch {
            // After a failed sync, the kernel may have dropped the bytes. After a failed compaction, the old file still serves.
            if frames == nil { isBehind = true }
            nextRewrite = folder.loop.now + .seconds(isBehind ? 1 : 60)
            fail(error.description)
            waiting = served + waiting
        }
        refresh()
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
