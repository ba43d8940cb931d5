// The files of a certificate storage, in memory. The loop reads and changes this copy, and a thread does the same to the disk, in order.

import PikoFeatureSeam
import PikoReactor

/// Shows each file as it was last fetched or written. A write that fails is taken back.
final class StorageMirror {
    private struct Change: Sendable {
        let path: String
        /// Nil removes the file.
        let file: FileCopy?
        let isDurable: Bool
    }

    let queue: DiskQueue
    private var files: [String: FileCopy] = [:]
    /// How many changes of each file the disk still lacks.
    private var pending: [String: Int] = [:]
    /// Collects the changes during `changing`.
    private var batch: [Change]?

    private static let fileBytesMax = 131_072
    private static let unreadableMark = ".unreadable"

    init(_ queue: DiskQueue) { self.queue = queue }

    /// Nil if the file is missing.
    subscript(path: String) -> FileCopy? { files[path] }

    /// For a start or reload: reads the files while the loop waits.
    func load(_ paths: [String]) { take(FileSnapshot(reading: paths, bytesMax: Self.fileBytesMax)) }

    /// Reads the files again, because another node may have changed them.
    /// `trustsStamps` skips files that look unchanged. Two versions written within one tick of the clock can look the same.
    func fetch(_ paths: [String], trustsStamps: Bool = false, then done: @escaping () -> Void) {
        guard let first = paths.first else { return done() }
        let stamps: [FileStamp?] = paths.map { trustsStamps && files[$0]?.failure == nil ? files[$0]?.stamp : nil }
        queue.run(from: first) { progress -> FileSnapshot in
            let changed = zip(paths, stamps).filter { path, stamp in stamp == nil || stamp != FileStamp(of: path) }
            return FileSnapshot(reading: changed.map { $0.0 }, bytesMax: Self.fileBytesMax, progress)
        } then: { [self] snapshot in
            take(snapshot)
            done()
        }
    }

    private func take(_ snapshot: FileSnapshot) {
        for (path, file) in snapshot.files where pending[path] == nil {
            // A lack of descriptors must not make a known file look damaged.
            if file.isUnreadable, let stamp = file.stamp, stamp == files[path]?.stamp { continue }
            files[path] = file.isMissing || file.isUnreadable && file.stamp == nil ? nil : file
        }
    }

    /// Nil removes the file.
    func set(_ path: String, to bytes: [UInt8]?, isDurable: Bool = true) {
        guard batch != nil else { return changing({ set(path, to: bytes, isDurable: isDurable) }, then: { _ in }) }
        files[path] = bytes.map { FileCopy(holding: $0) }
        pending[path, default: 0] += 1
        batch?.append(Change(path: path, file: files[path], isDurable: isDurable))
    }

    /// Writes the changes that `body` makes. If a durable one fails, the rest is dropped, and `done` gets the error.
    func changing(_ body: () -> Void, then done: @escaping (SystemError?) -> Void) {
        batch = []
        body()
        guard let changes = batch.take(), let first = changes.first else { return done(nil) }
        queue.run(from: first.path) { progress in
            (Self.apply(changes, progress), FileSnapshot(reading: changes.map(\.path), bytesMax: Self.fileBytesMax, progress))
        } then: { [self] failure, snapshot in
            for change in changes {
                let left = pending[change.path, default: 1] - 1
                pending[change.path] = left > 0 ? left : nil
            }
            take(snapshot)
            done(failure)
        }
    }

    private static func apply(_ changes: [Change], _ progress: DiskQueue.Progress) -> SystemError? {
        for change in changes {
            progress.reach(change.path)
            let failure = SystemError.catching { () throws(SystemError) in try apply(change) }
            if let failure, change.isDurable { return failure }
        }
        return nil
    }

    private static func apply(_ change: Change) throws(SystemError) {
        guard let file = change.file else { return FileContents.remove(change.path) }
        let isUnreadable = FileContents.isFileOrNothing(change.path) && FileCopy(reading: change.path, bytesMax: fileBytesMax).isUnreadable
        try FileContents.replace(change.path, with: try file.contents(), isDurable: change.isDurable) {
            // The old file may be intact, so it is kept.
            if isUnreadable { FileContents.move(change.path, to: change.path + unreadableMark) }
            return true
        }
    }
}
