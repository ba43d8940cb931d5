// A reload without new workers: every running worker, including retiring ones, applies the new configuration in place, starting with its next
// request. No connection moves or ends. Each worker gets only what changed, and acknowledges it.
//
// Everything that can fail is done before the first worker is told. If a worker dies meanwhile, its replacement starts with the new
// configuration.

import PikoReactor

/// Waits until all workers have applied the configuration.
final class Adaptation {
    private var waiting: Set<UInt32>
    private var timer: CallbackTimer?
    private var done: (_ late: Set<UInt32>) -> Void

    /// A worker that takes longer hangs; its heartbeat finds it.
    private static let timeMax = Duration.seconds(5)

    /// Calls `done` once, later, with the workers that didn't answer in time.
    init(_ loop: Loop, waitingFor workers: Set<UInt32>, _ done: @escaping (_ late: Set<UInt32>) -> Void) {
        waiting = workers
        self.done = done
        timer = CallbackTimer(loop) { [unowned self] in finish() }
        timer?.schedule(after: workers.isEmpty ? .zero : Self.timeMax)
    }

    /// The worker has applied the configuration, or has ended.
    func settled(_ worker: UInt32) {
        guard waiting.remove(worker) != nil, waiting.isEmpty else { return }
        finish()
    }

    private func finish() {
        timer?.cancel()
        let told = done
        done = { _ in }
        told(waiting)
    }
}
