// Keeps a stopping node in its cluster while others fetch its history. A farewell gets only a second, which is too short for that.

import PikoBase
import PikoReactor

/// Uses what the workers have left of the grace period.
final class HistoryWait {
    private let loop: Loop
    private let isAwaited: () -> Bool
    private var deadline: Instant?
    private var done: (() -> Void)?
    private lazy var timer: CallbackTimer = CallbackTimer(loop) { [unowned self] in check() }

    private static let checkEvery = Duration.milliseconds(100)

    init(_ loop: Loop, isAwaited: @escaping () -> Bool) {
        self.loop = loop
        self.isAwaited = isAwaited
    }

    /// Call it for each request to stop. The second one ends the wait.
    func noteStop(gracePeriod: Duration) { deadline = deadline == nil ? loop.now + gracePeriod : loop.now }

    func run(then done: @escaping () -> Void) {
        self.done = done
        check()
    }

    private func check() {
        if let deadline, loop.now < deadline, isAwaited() { return timer.schedule(after: Self.checkEvery) }
        done.take()?()
    }
}
