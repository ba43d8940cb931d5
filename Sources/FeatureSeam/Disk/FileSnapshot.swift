// Files that a thread has read, for code on the loop.

import Glibc
import PikoCrypto
package import PikoReactor

/// One file as it was read, or the reason why it could not be. It is `Sendable` because only `deinit` changes it.
package final class FileCopy: @unchecked Sendable {
    package let stamp: FileStamp?
    package let failure: SystemError?
    private var bytes: [UInt8]

    package init(reading path: String, bytesMax: Int) {
        stamp = FileStamp(of: path)
        let result = Result { () throws(SystemError) in try FileContents.readFile(path, bytesMax: bytesMax) }
        bytes = (try? result.get()) ?? []
        failure = result.failure
    }

    /// For a file that is still being written.
    package init(holding bytes: [UInt8]) {
        stamp = nil
        failure = nil
        self.bytes = bytes
    }

    /// It may be a key.
    deinit { SecretBytes.wipe(&bytes) }

    package var isMissing: Bool { failure?.isMissingFile == true }
    package var isUnreadable: Bool { failure != nil && !isMissing }
    /// Whether the cause is the file itself, and no passing shortage.
    package var isDamaged: Bool { failure.map { [EIO, EACCES, EFBIG].contains($0.code) } ?? false }

    package func contents() throws(SystemError) -> [UInt8] {
        if let failure { throw failure }
        return bytes
    }
}

/// Several files, by path.
package struct FileSnapshot: Sendable {
    package private(set) var files: [String: FileCopy] = [:]

    package init() {}

    package init(reading paths: [String], bytesMax: Int, _ progress: DiskQueue.Progress? = nil) {
        for path in paths where files[path] == nil && !path.isEmpty {
            progress?.reach(path)
            files[path] = FileCopy(reading: path, bytesMax: bytesMax)
        }
    }

    /// Stands in for `FileContents.readFile`. A start or reload has no snapshot, so any other file comes from the disk.
    package func read(_ path: String, bytesMax: Int) throws(SystemError) -> [UInt8] {
        guard let file = files[path] else { return try FileContents.readFile(path, bytesMax: bytesMax) }
        let bytes = try file.contents()
        guard bytes.count <= bytesMax else { throw SystemError(code: EFBIG, call: "read \(path) (at most \(bytesMax) bytes)") }
        return bytes
    }
}

extension SystemError {
    /// The error that `body` throws, if any.
    package static func catching(_ body: () throws(SystemError) -> Void) -> SystemError? { Result(catching: body).failure }
}

extension Result {
    package var failure: Failure? {
        guard case .failure(let error) = self else { return nil }
        return error
    }
}
