// A lock on a file that a thread takes and releases. On NFS, both can wait for the server.

package import PikoReactor

/// Holds the lock for as long as it lives, and until the jobs that were queued by then have ended.
package final class HeldLock {
    /// Only the jobs of one queue touch it, and they run one after another.
    private final class Slot: @unchecked Sendable {
        var lock: FileLock?
    }

    private let slot: Slot
    private let path: String
    private let queue: DiskQueue

    private init(_ slot: Slot, at path: String, on queue: DiskQueue) {
        self.slot = slot
        self.path = path
        self.queue = queue
    }

    deinit { queue.add(at: path) { [slot] in slot.lock = nil } }

    /// `done` gets nil if someone else has the lock.
    package static func take(_ path: String, on queue: DiskQueue, then done: @escaping (Result<HeldLock?, SystemError>) -> Void) {
        let slot = Slot()
        queue.run(at: path) {
            Result { () throws(SystemError) -> Bool in
                slot.lock = try FileLock(path)
                return slot.lock != nil
            }
        } then: { result in
            done(result.map { isTaken in isTaken ? HeldLock(slot, at: path, on: queue) : nil })
        }
    }
}
