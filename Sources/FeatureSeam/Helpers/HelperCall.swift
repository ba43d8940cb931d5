// Runs a `HelperJob` and collects its one answer.

import PikoBase
package import PikoHelperJobs
package import PikoReactor

/// Keeps itself alive until it has ended. The helper is killed if it exceeds its time or output limit.
package final class HelperCall {
    package struct Failure: Error, CustomStringConvertible {
        package var description: String
        package init(_ description: String) { self.description = description }
    }

    private let bytesMax: Int
    private var process: HelperProcess?
    private var timer: CallbackTimer?
    private var bytes: [UInt8] = []
    private var done: ((Result<[UInt8], Failure>) -> Void)?

    /// Extra time for the helper to start and to report its own timeout.
    private static let graceTime = Duration.seconds(2)

    /// Calls `done` once, in a later turn.
    package init<Job: HelperJob>(
        _ loop: Loop, _ program: HelperProcess.Program, _ job: Job, timeout: Duration, done: @escaping (Result<[UInt8], Failure>) -> Void
    ) throws(SystemError) {
        bytesMax = Job.bytesMax
        self.done = done
        process = try HelperProcess(
            loop, program, arguments: [Job.word] + job.arguments + ["\(timeout.clampedNanoseconds / 1_000_000)"],
            environment: ChildEnvironment.proxies + job.environment.map { "\($0)=\($1)" }, bytesMax: bytesMax + 1
        ) { [self] in received($0) }
        timer = CallbackTimer(loop) { [self] in end(.failure(Failure("timed out"))) }
        timer?.schedule(after: timeout + Self.graceTime)
    }

    /// Kills the helper without calling `done`.
    package func cancel() {
        done = nil
        timer.take()?.cancel()
        process.take()?.stop()
    }

    private func received(_ line: [UInt8]?) {
        guard let process else { return }
        bytes += line.map { $0 + [0x0a] } ?? process.unfinishedLine
        guard bytes.count <= bytesMax + 1 else { return end(.failure(Failure("larger than \(bytesMax) bytes"))) }
        guard line == nil else { return }
        // An upgrade may follow the answer, and must not inherit the child.
        if process.isRunning { process.exited = { [self] in conclude() } } else { conclude() }
    }

    private func conclude() {
        switch bytes.first {
        case HelperStatus.found: end(.success(Array(bytes.dropFirst())))
        case HelperStatus.failed: end(.failure(Failure(String(decoding: bytes.dropFirst(), as: UTF8.self))))
        default: end(.failure(Failure("the helper process exited without output")))
        }
    }

    private func end(_ result: Result<[UInt8], Failure>) {
        guard let told = done else { return }
        cancel()
        told(result)
    }
}
