// Runs a short-lived process for work that talks to the outside, so that the supervisor never parses a remote server's protocol.
//
// The command line is `piko ARGUMENTS… MILLISECONDS USER`. The helper must first drop its privileges and become USER ("-" keeps the user).
// It writes one status byte to descriptor 3, followed by its result or an error message, and exits.

import PikoBase
import PikoConfig
import PikoHelperJobs
import PikoMemory
import PikoReactor

/// One run of a helper. The helper is killed if it exceeds its time or output limit.
final class HelperProcess: ChannelDelegate {
    /// The path of `piko`, and the user to run as.
    typealias Program = (path: String, user: UserIdentity?)

    struct Job {
        /// Names the process in error messages.
        var name: String
        var arguments: [String]
        var timeout: Duration
        /// The size limit of the result, and the error message for exceeding it.
        var bytesMax: Int
        var tooLarge: String
        /// More `NAME=VALUE` variables. Unlike arguments, they may hold secrets.
        var environment: [String] = []
    }

    struct Failure: Error, CustomStringConvertible {
        var description: String
        init(_ description: String) { self.description = description }
    }

    private let job: Job
    private let stream: Stream
    private var child: ChildProcess?
    private var timer: CallbackTimer?
    private var bytes: [UInt8] = []
    private var hasEnded = false
    private var hasExited = false
    private var done: ((Result<[UInt8], Failure>) -> Void)?

    /// Extra time for the helper to start and to report its own timeout.
    private static let graceTime = Duration.seconds(2)

    /// Starts the helper. Calls `done` once, in a later turn.
    init(_ loop: Loop, _ program: Program, _ job: Job, done: @escaping (Result<[UInt8], Failure>) -> Void) throws(SystemError) {
        var pair = try Sockets.pair(.stream)
        let theirs = pair.takeSecond()
        stream = try Stream(loop, adopting: pair.takeFirst())
        self.job = job
        self.done = done
        super.init()
        stream.delegate = self
        stream.resumeReading()
        var description = ProcessDescription(
            path: program.path,
            arguments: ["piko"] + job.arguments + ["\(job.timeout.clampedNanoseconds / 1_000_000)", program.user?.text ?? "-"],
            environment: ChildEnvironment.strings + job.environment)
        description.descriptors = [theirs.raw]
        description.diesWithParent = true
        do throws(SystemError) {
            // The strong reference keeps this object alive until the child is reaped, even after `cancel`.
            child = try ChildProcess.spawn(loop, description) { [self] _ in exited() }
        } catch {
            self.done = nil
            stream.closeNow()
            throw error
        }
        timer = CallbackTimer(loop) { [unowned self] in end(.failure(Failure("timed out"))) }
        timer?.schedule(after: job.timeout + Self.graceTime)
    }

    override func channel(_ channel: Channel, received piece: inout MutableSpan<UInt8>) {
        bytes += [UInt8](copying: piece.span)
        if bytes.count > job.bytesMax + 1 { end(.failure(Failure(job.tooLarge))) }
    }

    override func channelEnded(_ channel: Channel) {
        hasEnded = true
        conclude()
    }

    override func channelFailed(_ channel: Channel, error: ChannelError) {
        hasEnded = true
        conclude()
    }

    private func exited() {
        hasExited = true
        child = nil
        conclude()
    }

    /// Kills the helper without calling `done`.
    func cancel() {
        done = nil
        timer = nil
        child?.signal(EndSignal.kill)
        stream.closeNow()
    }

    private func conclude() {
        guard hasEnded, hasExited else { return }
        switch bytes.first {
        case KeySetHelper.found: end(.success(Array(bytes.dropFirst())))
        case KeySetHelper.failed: end(.failure(Failure(String(decoding: bytes.dropFirst(), as: UTF8.self))))
        default: end(.failure(Failure("the \(job.name) process exited without output")))
        }
    }

    private func end(_ result: Result<[UInt8], Failure>) {
        guard let told = done else { return }
        cancel()
        told(result)
    }
}
