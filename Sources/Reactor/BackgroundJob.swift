// Work that may wait for a disk, done on a thread of its own so that the loop goes on.

internal import Synchronization

/// Runs its work exactly once.
package final class BackgroundJob<Value: Sendable>: Sendable {
    private let work: @Sendable () -> Value
    private let result = Mutex<Value?>(nil)

    package init(_ work: @escaping @Sendable () -> Value) { self.work = work }

    /// Returns the result. It waits for the thread, or does the work itself if no thread has begun it.
    package func finish() -> Value {
        result.withLock { result in
            let value = result ?? work()
            result = value
            return value
        }
    }

    /// Starts the thread. `ended` runs on the loop when the work is done.
    package func start(_ loop: Loop, ended: @escaping () -> Void) throws(SystemError) {
        var pair = try Sockets.pair(.stream)
        let signal = try LineStream(loop, adopting: pair.takeFirst(), bytesMax: 0)
        let end = pair.takeSecond().take()
        do throws(SystemError) {
            try GuestThread.start { [self] in
                _ = finish()
                _ = OwnedDescriptor(end)
            }
        } catch {
            signal.close()
            _ = OwnedDescriptor(end)
            throw error
        }
        signal.received = { _ in ended() }
    }
}
