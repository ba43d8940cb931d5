// Keeps a second server out of a state folder. The two would overwrite each other's records.
//
// The kernel releases the lock after a crash, and at an upgrade's exec. The new program then takes it again.

import PikoBase
package import PikoConfig
package import PikoReactor
package import PikoTelemetry

/// This server's lock on its state folder. A server also runs on a folder that can't be locked.
package final class StateLock {
    private let log: Logger
    private let queue: DiskQueue
    private var lock: HeldLock?
    /// The file that is locked, or that can't be locked by anyone.
    private var file: FileStamp?
    private var hasReportedConflict = false

    /// The previous server may just be exiting.
    private static let startWait = Duration.seconds(2)

    package init(_ disk: Disk, _ log: Logger) {
        queue = DiskQueue(disk)
        self.log = log
    }

    /// For a start.
    package func acquire(_ folder: String, _ loop: Loop) throws(StartError) {
        let deadline = loop.now + Self.startWait
        while true {
            var isTaken = false
            queue.disk.waiting { take(folder) { isTaken = $0 } }
            if isTaken { return }
            guard loop.now < deadline else { throw StartError(Self.conflict(folder).description) }
            loop.runTurn(until: loop.now + .milliseconds(100))
        }
    }

    /// For a running server. Its folder changes with a reload, and with a volume that is mounted late.
    package func follow(_ folder: String) {
        guard queue.isIdle else { return }
        take(folder) { [self] isTaken in
            if !isTaken, !hasReportedConflict {
                log.error(.server, "two servers use one state folder") { $0.field("err", Self.conflict(folder).message) }
            }
            hasReportedConflict = !isTaken
        }
    }

    /// Throws if a reload would move this server into the folder of another one.
    package static func checkMove(from former: String, to folder: String) throws(ConfigError) {
        guard !folder.isEmpty, let file = FileStamp(of: path(in: folder)), file != FileStamp(of: path(in: former)) else { return }
        if case .success(nil) = Result(catching: { try FileLock(path(in: folder)) }) { throw conflict(folder) }
    }

    /// `done` gets false only if another server has the lock.
    private func take(_ folder: String, then done: @escaping (Bool) -> Void) {
        if folder.isEmpty, file == nil { return done(true) }
        let path = Self.path(in: folder)
        queue.run(at: folder) {
            FileStamp(of: path)
        } then: { [self] stamp in
            if let file, file == stamp { return done(true) }
            lock = nil
            file = nil
            if folder.isEmpty { return done(true) }
            HeldLock.take(path, on: queue) { [self] in keep($0, at: path, then: done) }
        }
    }

    private func keep(_ attempt: Result<HeldLock?, SystemError>, at path: String, then done: @escaping (Bool) -> Void) {
        if case .success(nil) = attempt { return done(false) }
        lock = try? attempt.get()
        queue.run(at: path) {
            FileStamp(of: path)
        } then: { [self, failure = attempt.failure] stamp in
            file = stamp
            // The state files report a folder that is missing or read-only.
            if let failure, stamp != nil {
                log.warn(.server, "cannot lock the state folder") {
                    $0.field("err", failure.description)
                    $0.field("hint", "make sure that no second server uses it")
                }
            }
            done(true)
        }
    }

    private static func path(in folder: String) -> String { "\(folder)/server.lock" }

    private static func conflict(_ folder: String) -> ConfigError {
        ConfigError("server.state_dir: another server is running on \(folder); stop it and wait until it exits, or name another folder")
    }
}
