// One file in `server.state_dir`. Every file that the supervisor keeps up to date there is read and saved by this type.
//
// It replaces only a file that it has written or read. Any other file at the path goes to `merge` first: the one from the last run, one
// on a volume that is mounted late, or one in a new `state_dir`. What can't be merged is kept under another name.

import Glibc
import PikoBase
import PikoConfig
package import PikoReactor
package import PikoServerSettings
import PikoTelemetry
import PikoText

/// Keeps one file in step with its owner's memory. Without a state folder it does nothing.
package final class StateFile {
    /// What the owner has made of a file.
    package enum Finding {
        case merged
        /// It is empty, and nothing is missing.
        case blank
        /// Some of it is not in memory. The text is the log's message.
        case incomplete(StaticString)
        /// It must stay as it is, so nothing can be saved. The text follows the file's path.
        case unusable(String)
    }

    /// A file that this run has read or written.
    private struct Version: Sendable {
        let path: String
        /// Nil if there is no file, or if it changed right after it was written.
        var stamp: FileStamp?
        /// Nil if there is no file.
        var checksum: UInt64?

        func describes(_ path: String, _ stamp: FileStamp?) -> Bool {
            self.path == path && self.stamp == stamp && (stamp != nil || checksum == nil)
        }
    }

    package let format: StateFormat
    /// Takes a whole file into the owner's memory. After a failure, it can get the same file again.
    package var merge: ([UInt8]) -> Finding = { _ in .merged }
    /// What the file should hold behind its frame; nil: the bytes given to `keep`, if any.
    package var contents: () -> [UInt8]? = { nil }
    private(set) var isUnsaved = false
    private unowned let folder: StateFolder
    private var known: Version?
    private var kept: [UInt8]?
    private var readFailure: String?
    private var writeFailure: String?
    private var hasAnnouncedMerge = false
    private let queue: DiskQueue
    /// Whether a reading or a write is under way. Each may take several jobs.
    private var isBusy = false
    /// Who waits for the next write.
    private var waiting: [(Bool) -> Void] = []
    /// How many writes in a row have met another writer or a new mount.
    private var conflicts = 0
    private var nextWrite = Instant(nanoseconds: 0)
    private lazy var starter = CallbackTimer(folder.loop) { [unowned self] in startWrite() }

    private static let bytesMax = 64 << 20
    private static let conflictsMax = 3

    package init(_ format: StateFormat, in folder: StateFolder) {
        self.format = format
        self.folder = folder
        queue = DiskQueue(folder.disk)
        folder.add(self)
    }

    /// Why the file can't be read or saved at present.
    package var failure: String? { readFailure ?? writeFailure }

    /// The file as it is, for decisions before the node exists. Damage is reported when the node reads it again.
    package static func peek(_ format: StateFormat, _ config: ServerConfig) -> [UInt8]? {
        config.stateFolder.isEmpty ? nil : try? FileContents.readFile("\(config.stateFolder)/\(format.name)", bytesMax: bytesMax)
    }

    /// Changes when the result of `peek` does.
    package static func stamp(_ format: StateFormat, _ config: ServerConfig) -> FileStamp? {
        config.stateFolder.isEmpty ? nil : FileStamp(of: "\(config.stateFolder)/\(format.name)")
    }

    // MARK: Reading

    /// Reads the file if this run does not know it, and saves what is unsaved.
    package func refresh() {
        guard !isBusy else { return }
        isBusy = true
        read { [self] in
            isBusy = false
            if isUnsaved { save() }
        }
    }

    /// Whether `refresh` has anything to do, given the file's stamp.
    func needsRefresh(at stamp: FileStamp?) -> Bool { isUnsaved || failure != nil || known?.describes(path, stamp) != true }

    private var path: String { "\(folder.path())/\(format.name)" }

    private func read(then done: @escaping () -> Void) {
        guard !folder.path().isEmpty else {
            (readFailure, writeFailure) = (nil, nil)
            return done()
        }
        queue.run(at: path) { [known, path] () -> FileCopy? in
            known?.describes(path, FileStamp(of: path)) == true ? nil : FileCopy(reading: path, bytesMax: Self.bytesMax)
        } then: { [self, asked = path] file in
            // A reload may have moved the state folder.
            guard asked == path else { return read(then: done) }
            if let file { return take(file, then: done) }
            readFailure = nil
            done()
        }
    }

    private func take(_ file: FileCopy, then done: @escaping () -> Void) {
        let bytes = try? file.contents()
        let found = Version(path: path, stamp: file.stamp, checksum: bytes.map { FNV.hash64($0) })
        let finish = { [self] (obstacle: String?) in
            if let obstacle {
                fail(obstacle, isOfReading: true)
            } else {
                if let before = known?.checksum, before != found.checksum { isUnsaved = true }
                (known, readFailure) = (found, nil)
            }
            done()
        }
        guard !file.isUnreadable else { return finish(file.failure?.description) }
        guard let bytes, found.checksum != known?.checksum else { return finish(nil) }
        mergeOrSetAside(bytes, then: finish)
    }

    /// `done` gets the reason why the file must not be replaced, or nil.
    private func mergeOrSetAside(_ bytes: [UInt8], then done: @escaping (String?) -> Void) {
        var message: StaticString = "a state file is empty or cut short; what it lacks is lost"
        switch merge(bytes) {
        case .unusable(let reason): return done("\(path) \(reason)")
        case .blank: return done(nil)
        case .incomplete(let text): message = text
        case .merged where format.isCut(bytes): break
        case .merged:
            if known != nil, !hasAnnouncedMerge {
                hasAnnouncedMerge = true
                folder.log.warn(.server, "found another state file, and merged it") { $0.field("file", path) }
            }
            return done(nil)
        }
        folder.setAside(bytes, of: format.name, message, on: queue) { [self] obstacle in
            if obstacle == nil { isUnsaved = true }
            done(obstacle)
        }
    }

    // MARK: Writing

    /// Saves these bytes, unless they are the last ones given. `waits`: a start or reload goes on only once the disk has them.
    package func keep(_ bytes: [UInt8]?, waits: Bool = false) {
        guard let bytes, bytes != kept else { return }
        kept = bytes
        if waits, folder.disk.mayWait { saveNow() } else { save() }
    }

    /// Saves the contents soon, without making the loop wait. `done` hears whether the disk has them.
    package func save(then done: ((_ isSaved: Bool) -> Void)? = nil) {
        isUnsaved = true
        if let done { waiting.append(done) }
        if folder.isStopped, done != nil { return flush() }
        if !isBusy, !starter.isScheduled { starter.schedule(at: max(nextWrite, folder.loop.now)) }
    }

    /// Makes the loop wait for the disk, so only a start or reload may use it. Returns why the contents are not saved, or nil.
    @discardableResult
    package func saveNow() -> String? {
        isUnsaved = true
        flush()
        return failure
    }

    /// Waits until the disk has what was to be saved.
    package func flush() {
        folder.disk.waiting {
            queue.finishAll()
            refresh()
            guard isUnsaved, !isBusy else { return }
            repeat { startWrite() } while conflicts > 0
        }
    }

    private func startWrite() {
        guard !isBusy else { return }
        isBusy = true
        read { [self] in writeContents() }
    }

    private func writeContents() {
        let start = SystemClock.now
        starter.cancel()
        let served = exchange(&waiting, with: [])
        guard readFailure == nil, !folder.path().isEmpty, let known, let body = contents() ?? kept else {
            conflicts = 0
            isBusy = false
            for done in served { done(readFailure == nil) }
            return
        }
        let bytes = format.framing(body)
        isUnsaved = false
        // In a burst of changes, making the contents takes at most a tenth of the loop's time.
        nextWrite = start + (SystemClock.now - start) * 10
        queue.run(at: known.path, { Self.write(bytes, over: known) }, then: { [self] in endWrite($0, for: served) })
    }

    private static func write(_ bytes: [UInt8], over old: Version) -> Result<Version, SystemError> {
        let new = Version(path: old.path, checksum: FNV.hash64(bytes))
        if new.checksum == old.checksum { return .success(old) }
        return Result { () throws(SystemError) in
            try FileContents.replace(old.path, with: bytes, if: { FileStamp(of: old.path) == old.stamp })
            // Another file may have taken the path during the sync. Its stamp must not pass for ours.
            let stamp = FileStamp(of: old.path)
            let isOurs = (try? FileContents.readFile(old.path, bytesMax: bytes.count)) == bytes
            return Version(path: new.path, stamp: isOurs ? stamp : nil, checksum: new.checksum)
        }
    }

    private func endWrite(_ result: Result<Version, SystemError>, for served: [(Bool) -> Void]) {
        isBusy = false
        let isWanted = isUnsaved
        switch result {
        case .success(let version):
            (known, writeFailure) = (version, nil)
        case .failure(let error) where [ESTALE, ENOENT, EEXIST].contains(error.code) && conflicts < Self.conflictsMax:
            (waiting, isUnsaved, conflicts) = (served + waiting, true, conflicts + 1)
            return starter.schedule(after: .milliseconds(Int.random(in: 1...20)))
        case .failure(let error):
            isUnsaved = true
            fail(error.description, isOfReading: false)
        }
        conflicts = 0
        if isWanted { starter.schedule(at: max(nextWrite, folder.loop.now)) }
        let isSaved = writeFailure == nil
        for done in served { done(isSaved) }
    }

    /// Logs a failure once. `StateFolder.refresh` tries again.
    private func fail(_ reason: String, isOfReading: Bool) {
        if !folder.isFailing(like: format) {
            folder.log.error(.server, format.failure) {
                $0.field("err", reason)
                $0.field("hint", "check that server.state_dir exists, is writable and has free space")
            }
        }
        if isOfReading { readFailure = reason } else { writeFailure = reason }
    }
}
