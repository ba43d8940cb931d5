// Runs file calls on a thread, and hands their results to the loop. Each part has its own queue, so a hung mount holds up only the
// parts that use it.

import PikoBase
import PikoReactor
import Synchronization

/// Runs one job at a time, in order. Callers bound its length: they add no work while their last job is open.
package final class DiskQueue {
    /// What a job's thread tells the loop.
    package final class Progress: Sendable {
        fileprivate let path: Mutex<String>

        fileprivate init(_ first: String) { path = Mutex(first) }

        /// Names the path that the next file calls use.
        package func reach(_ next: String) { path.withLock { $0 = next } }
    }

    private struct Job {
        let progress: Progress
        /// Whether it changes no file, so that later jobs may overtake it.
        var isRead = false
        /// Returns false if there is no thread or descriptor for it.
        let start: (Loop, _ ended: @escaping () -> Void) -> Bool
        /// Waits for the work, or does it, and passes its result on.
        let finish: () -> Void

        init<Value: Sendable>(at path: String, _ work: @escaping @Sendable (Progress) -> Value, _ done: @escaping (Value) -> Void) {
            let progress = Progress(path)
            let job = BackgroundJob { work(progress) }
            self.progress = progress
            start = { loop, ended in (try? job.start(loop, ended: ended)) != nil }
            finish = { done(job.finish()) }
        }
    }

    private final class Later: AfterTurn {
        var body: () -> Void = {}

        override func run() { body() }
    }

    package let disk: Disk
    /// How long the running job has spent on its current path. It counts ticks, so a paused machine doesn't look like a slow disk.
    package private(set) var silence = Duration.zero
    private var silentPath = ""
    private var running: Job?
    private var jobs: [Job] = []
    private var idleWork: [() -> Void] = []
    private lazy var timer = CallbackTimer(disk.loop) { [unowned self] in tick() }

    private static let tickTime = Duration.seconds(1)
    private static let stallTime = Duration.seconds(5)

    package init(_ disk: Disk) { self.disk = disk }

    package var isIdle: Bool { running == nil && jobs.isEmpty }
    package var isStalled: Bool { silence >= Self.stallTime }
    /// The path that the running job uses.
    package var path: String { running?.progress.path.withLock { $0 } ?? "" }

    /// `done` runs on the loop.
    package func run<Value: Sendable>(at path: String, _ work: @escaping @Sendable () -> Value, then done: @escaping (Value) -> Void) {
        run(from: path, { _ in work() }, then: done)
    }

    /// For work on several paths, which may be on different disks.
    package func run<Value: Sendable>(
        from path: String, _ work: @escaping @Sendable (Progress) -> Value, then done: @escaping (Value) -> Void
    ) {
        run(Job(at: path, work, done))
    }

    /// The same for work that changes no file. `abandonRead` may drop its result.
    package func read<Value: Sendable>(
        from path: String, _ work: @escaping @Sendable (Progress) -> Value, then done: @escaping (Value) -> Void
    ) {
        var job = Job(at: path, work, done)
        job.isRead = true
        run(job)
    }

    private func run(_ job: Job) {
        jobs.append(job)
        finishIfPermitted()
        advance()
    }

    /// Stops waiting for a running read, whose path may never respond. Returns whether it has dropped one.
    @discardableResult
    package func abandonRead() -> Bool {
        guard running?.isRead == true, disk.abandoned.count < Disk.abandonedMax, let job = takeRunning() else { return false }
        disk.abandoned.insert(ObjectIdentifier(job.progress))
        advance()
        return true
    }

    /// The same, unless the read waits for one of these paths.
    package func abandonRead(unlessAt paths: @autoclosure () -> [String]) {
        if running != nil, !paths().contains(path) { abandonRead() }
    }

    /// For work without a result. It never waits, so no other job's result arrives during the call.
    package func add(at path: String, _ work: @escaping @Sendable () -> Void) { begin(from: path, { _ in work() }, then: { _ in }) }

    /// Like `run`, but it never waits.
    package func begin<Value: Sendable>(
        from path: String, _ work: @escaping @Sendable (Progress) -> Value, then done: @escaping (Value) -> Void
    ) {
        jobs.append(Job(at: path, work, done))
        advance()
    }

    /// Runs `work` on the loop once all jobs have ended, including those that their results add. So tasks of several steps don't mix.
    package func whenIdle(_ work: @escaping () -> Void) {
        idleWork.append(work)
        advance()
    }

    /// Makes the loop wait for all jobs.
    package func finishAll() {
        while !isIdle {
            if running == nil { running = jobs.removeFirst() }
            finishRunning()
        }
        advance()
    }

    /// The same if the loop may wait, unless the disk is known to hang.
    package func finishIfPermitted() {
        if disk.mayWait, !isStalled { finishAll() }
    }

    private func advance() {
        guard running == nil else { return }
        guard !jobs.isEmpty else {
            if !idleWork.isEmpty { afterTurn(runIdleWork) }
            return
        }
        let job = jobs.removeFirst()
        running = job
        silentPath = path
        timer.schedule(after: Self.tickTime)
        let ended = { [self, progress = job.progress] in
            disk.abandoned.remove(ObjectIdentifier(progress))
            guard running?.progress === progress else { return }
            finishRunning()
            advance()
        }
        // Without a thread, the loop does the work. Otherwise no revocation would be read or saved.
        if !job.start(disk.loop, ended) { afterTurn(ended) }
    }

    private func afterTurn(_ body: @escaping () -> Void) {
        let task = Later()
        task.body = body
        disk.loop.afterTurn(task)
    }

    private func runIdleWork() {
        guard isIdle, !idleWork.isEmpty else { return }
        let work = idleWork.removeFirst()
        work()
        advance()
    }

    private func tick() {
        let current = path
        if exchange(&silentPath, with: current) != current { silence = .zero }
        silence += Self.tickTime
        disk.stalled[ObjectIdentifier(self)] = isStalled ? self : nil
        timer.schedule(after: Self.tickTime)
    }

    private func finishRunning() { takeRunning()?.finish() }

    private func takeRunning() -> Job? {
        guard let job = running.take() else { return nil }
        timer.cancel()
        silence = .zero
        disk.stalled[ObjectIdentifier(self)] = nil
        return job
    }
}
