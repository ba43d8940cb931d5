// Keeps a second server out of a state folder. The two would overwrite each other's records.
//
// The kernel releases the lock after a crash, and at an upgrade's exec. The new program then takes it again.

import PikoBase
import PikoConfig
import PikoReactor
import PikoTelemetry

/// This server's lock on its state folder. A server also runs on a folder that can't be locked.
final class StateLock {
    private let log: Logger
    private var lock: FileLock?
    /// The file that is locked, or that can't be locked by anyone.
    private var file: FileStamp?
    private var hasReportedConflict = false

    /// The previous server may just be exiting.
    private static let startWait = Duration.seconds(2)

    init(_ log: Logger) { self.log = log }

    /// For a start.
    func acquire(_ folder: String, _ loop: Loop) throws(StartError) {
        let deadline = loop.now + Self.startWait
        while !take(folder) {
            guard loop.now < deadline else { throw StartError(Self.conflict(folder).description) }
            loop.runTurn(until: loop.now + .milliseconds(100))
        }
    }

    /// For a running server. Its folder changes with a reload, and with a volume that is mounted late.
    func follow(_ folder: String) {
        let hasConflict = !take(folder)
        if hasConflict, !hasReportedConflict {
            log.error(.server, "two servers use one state folder") { $0.field("err", Self.conflict(folder).message) }
        }
        hasReportedConflict = hasConflict
    }

    /// Throws if a reload would move this server into the folder of another one.
    static func checkMove(from former: String, to folder: String) throws(ConfigError) {
        guard !folder.isEmpty, let file = FileStamp(of: path(in: folder)), file != FileStamp(of: path(in: former)) else { return }
        if case .success(nil) = Result(catching: { try FileLock(path(in: folder)) }) { throw conflict(folder) }
    }

    /// False only if another server has the lock.
    private func take(_ folder: String) -> Bool {
        let path = Self.path(in: folder)
        if let file, file == FileStamp(of: path) { return true }
        lock = nil
        file = nil
        if folder.isEmpty { return true }
        do throws(SystemError) {
            lock = try FileLock(path)
            if lock == nil { return false }
        } catch {
            // The state files report a folder that is missing or read-only.
            if FileStamp(of: path) == nil { return true }
            log.warn(.server, "cannot lock the state folder") {
                $0.field("err", error.description)
                $0.field("hint", "make sure that no second server uses it")
            }
        }
        file = FileStamp(of: path)
        return true
    }

    private static func path(in folder: String) -> String { "\(folder)/server.lock" }

    private static func conflict(_ folder: String) -> ConfigError {
        ConfigError("server.state_dir: another server is running on \(folder); stop it and wait until it exits, or name another folder")
    }
}
