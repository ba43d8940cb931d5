// Runs Swift concurrency jobs on the library's event loop. One thread serves all clients in the process. It starts with the
// first call and then stays, asleep while there is nothing to do.
//
// The executor protocols need unsafe constructs. They are here rather than in Reactor so that the programs don't link the
// concurrency runtime for them.

internal import PikoBase
internal import PikoReactor

/// Isolates code to the event loop's thread. Call `LoopExecutor.shared.start()` before the first use.
@globalActor
actor LoopActor {
    static let shared: LoopActor = LoopActor()

    nonisolated var unownedExecutor: UnownedSerialExecutor { unsafe LoopExecutor.shared.asUnownedSerialExecutor() }
}

/// A queue behind a lock, emptied between the turns of the event loop.
final class LoopExecutor: SerialExecutor, TaskExecutor {
    static let shared: LoopExecutor = LoopExecutor()

    private typealias Starter = CheckedContinuation<Result<Runtime, PikoError>, Never>

    private struct State {
        var runtime: Runtime?
        /// Callers that wait for the thread to start.
        var starters: [Starter] = []
        /// Holds at most one job for each task.
        var jobs: [UnownedJob] = []
        /// Whether the loop may be waiting in the kernel, and nobody has woken it yet.
        var needsWake: Bool = false
    }

    /// Jobs queue further jobs. After this many rounds the sockets get their turn.
    private static let roundsMax: Int = 16

    private let state: Locked<State> = Locked(State())

    /// Starts the thread unless it is running. After a failure, the next call tries again.
    func start() async throws(PikoError) -> Runtime {
        if let runtime = state.withLock({ $0.runtime }) { return runtime }
        return try await withCheckedContinuation { (starter: Starter) in
            let (runtime, isFirst): (Runtime?, Bool) = state.withLock {
                if $0.runtime == nil { $0.starters.append(starter) }
                return ($0.runtime, $0.starters.count == 1)
            }
            if let runtime { return starter.resume(returning: .success(runtime)) }
            do throws(SystemError) {
                if isFirst { try GuestThread.start { self.run() } }
            } catch {
                started(.failure(PikoError(error)))
            }
        }.get()
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job: UnownedJob = UnownedJob(job)
        let sleeper: Runtime? = state.withLock {
            $0.jobs.append(job)
            guard $0.needsWake, $0.runtime?.isCurrentThread == false else { return nil }
            $0.needsWake = false
            return $0.runtime
        }
        sleeper?.waker.wake()
    }

    func checkIsolated() { precondition(state.withLock { $0.runtime?.isCurrentThread == true }, "not on Piko's event loop") }

    private func started(_ result: Result<Runtime, PikoError>) {
        let starters: [Starter] = state.withLock {
            $0.runtime = try? result.get()
            return exchange(&$0.starters, with: [])
        }
        for starter in starters { starter.resume(returning: result) }
    }

    private func run() {
        let result: Result<Runtime, PikoError> = Result(catching: Runtime.init)
        started(result)
        guard case .success(let runtime) = result else { return }
        var batch: [UnownedJob] = []
        while true { runtime.loop.runTurn(until: runJobs(&batch) ? .never : Instant(nanoseconds: 0)) }
    }

    /// Returns whether the queue is empty.
    private func runJobs(_ batch: inout [UnownedJob]) -> Bool {
        for _ in 0..<Self.roundsMax {
            state.withLock {
                swap(&$0.jobs, &batch)
                $0.needsWake = batch.isEmpty
            }
            if batch.isEmpty { return true }
            for job in batch { unsafe job.runSynchronously(isolatedTo: asUnownedSerialExecutor(), taskExecutor: asUnownedTaskExecutor()) }
            batch.removeAll(keepingCapacity: true)
        }
        return false
    }
}
