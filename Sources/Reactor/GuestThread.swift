// A thread for an event loop inside another application. Such a loop must not change the process, so the thread blocks
// signals (SIGPIPE among them) where our own programs ignore or handle them.

internal import PikoCIOCore

/// Starts threads that leave the process's signal handling alone.
package enum GuestThread {
    private final class Body {
        let run: @Sendable () -> Void

        init(_ run: @escaping @Sendable () -> Void) { self.run = run }
    }

    /// Runs `run` on a new thread, which ends when `run` returns.
    package static func start(_ run: @escaping @Sendable () -> Void) throws(SystemError) {
        let body: Unmanaged<Body> = unsafe Unmanaged.passRetained(Body(run))
        let result: Int32 = unsafe cio_guest_thread_start(
            { argument in
                cio_guest_thread_enter()
                unsafe Unmanaged<Body>.fromOpaque(argument!).takeRetainedValue().run()
                return nil
            }, body.toOpaque())
        if result < 0 { unsafe body.release() }
        try result.orThrow("start a thread")
    }
}
