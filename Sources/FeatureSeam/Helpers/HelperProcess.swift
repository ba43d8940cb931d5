// Starts a process for work that talks to the outside, so that the supervisor never parses a remote server's protocol.
//
// The command line is `piko ARGUMENT… USER`. The helper gets a socket as descriptor 3, followed by the lent descriptors.

package import PikoReactor

/// A running helper, and the lines that the supervisor exchanges with it. It ends with `stop`.
package final class HelperProcess {
    /// The path of `piko`, and the user to run as.
    package typealias Program = (path: String, user: UserIdentity?)

    /// Called when the process has been reaped.
    package var exited: (() -> Void)?
    private let lines: LineStream
    private var child: ChildProcess?

    /// `environment`: more `NAME=VALUE` variables. `received` gets each line, and nil if the helper has ended by itself or a line
    /// exceeds `bytesMax`.
    package init(
        _ loop: Loop, _ program: Program, arguments: [String], lending descriptors: [Int32] = [], environment: [String] = [],
        bytesMax: Int, received: @escaping ([UInt8]?) -> Void
    ) throws(SystemError) {
        var pair = try Sockets.pair(.stream)
        let theirs = pair.takeSecond()
        lines = try LineStream(loop, adopting: pair.takeFirst(), bytesMax: bytesMax)
        var description = ProcessDescription(
            path: program.path, arguments: ["piko"] + arguments + [program.user?.text ?? "-"],
            environment: ChildEnvironment.strings + environment)
        description.descriptors = [theirs.raw] + descriptors
        description.diesWithParent = true
        do throws(SystemError) {
            // The strong reference keeps this object alive until the child is reaped.
            child = try ChildProcess.spawn(loop, description) { [self] _ in
                child = nil
                exited.take()?()
            }
        } catch {
            lines.close()
            throw error
        }
        lines.received = received
    }

    package var isRunning: Bool { child != nil }
    /// What the helper has written after its last line feed.
    var unfinishedLine: [UInt8] { lines.pending }

    package func send(_ line: [UInt8]) { lines.send(line) }

    package func stop() {
        lines.close()
        child?.signal(EndSignal.kill)
    }
}
