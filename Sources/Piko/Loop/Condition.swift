// Lets tasks wait for state that the event loop's callbacks change. All waiting and cancellation in the library goes through here.

internal import PikoBase
internal import PikoReactor

/// A condition variable for tasks on the event loop.
final class Condition: @unchecked Sendable {
    private let loop: Loop
    private var waiters: [CheckedContinuation<Void, Never>] = []

    init(_ loop: Loop) { self.loop = loop }

    /// Makes all waiting tasks check their conditions again.
    func signal() {
        for waiter in waiters { waiter.resume() }
        waiters.removeAll(keepingCapacity: true)
    }

    /// Returns when `isMet` has held, the deadline has passed or the task is cancelled. The caller checks which.
    @LoopActor
    func wait(deadline: Instant = .never, until isMet: @LoopActor () -> Bool) async {
        let timer: CallbackTimer? = deadline == .never ? nil : CallbackTimer(loop) { self.signal() }
        timer?.schedule(at: deadline)
        defer { timer?.cancel() }
        func isOver() -> Bool { isMet() || Task.isCancelled || loop.now >= deadline }
        await withTaskCancellationHandler {
            while !isOver() {
                await withCheckedContinuation { waiter in if isOver() { waiter.resume() } else { waiters.append(waiter) } }
            }
        } onCancel: {
            Task { @LoopActor in self.signal() }
        }
    }

    /// Like `wait`, for kernel state that changes without an event.
    @LoopActor
    func poll(deadline: Instant, until isMet: @LoopActor () -> Bool) async {
        var pause: Duration = .milliseconds(1)
        while !isMet(), !Task.isCancelled, loop.now < deadline {
            await wait(deadline: min(deadline, loop.now + pause), until: isMet)
            pause = min(pause * 2, .milliseconds(100))
        }
    }
}
