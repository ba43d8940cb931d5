// `piko agent reload`, `upgrade` and `stop`: ask a running agent, and turn its answer into an exit status. Silence is a failure.

internal import Glibc
internal import PikoReactor

/// The asking side of a `ControlSocket`.
enum ControlCommand {
    /// Returns what to print.
    static func run(_ request: ControlRequest, process text: String) throws(ProgramError) -> String {
        // systemd also runs ExecStop after the agent has ended by itself. $MAINPID is then empty.
        if request == .stop, text.isEmpty { return "" }
        guard let pid = Int32(text), pid > 0 else {
            throw ProgramError("PID: \"\(TerminalText.safe(text))\" is not a process ID; pgrep piko-agent lists them", status: 2)
        }
        if kill(pid, 0) != 0 {
            guard errno == ESRCH else {
                throw ProgramError("process \(pid) belongs to another user; run this command as that user, or as root")
            }
            if request == .stop { return "Process \(pid) is not running.\n" }
            throw ProgramError("there is no process \(pid); pgrep piko-agent lists the agents")
        }
        let packet: [UInt8]
        do throws(SystemError) {
            packet = try exchange(request, with: pid)
        } catch {
            throw ProgramError(explain(error, request, pid))
        }
        switch ControlAnswer(packet) {
        case .ok(let text): return printable(text) + "\n"
        case .failed(let reason): throw ProgramError(printable(reason))
        case nil: throw ProgramError("the agent closed the connection without an answer; its log may say why")
        }
    }

    /// A reload may have to wait for an upgrade, which takes up to 35 s by default. A stop is answered at once.
    private static func secondsMax(for request: ControlRequest) -> Int {
        request == .stop ? 10 : 80
    }

    private static func exchange(_ request: ControlRequest, with pid: Int32) throws(SystemError) -> [UInt8] {
        let socket = try ProcessSocket(agent: pid).connect(timeLimit: .seconds(secondsMax(for: request)))
        ProcessSocket.send(request.bytes, on: socket)
        let packet = try ProcessSocket.receive(on: socket, bytesMax: ControlAnswer.bytesMax)
        if request == .stop, case .ok = ControlAnswer(packet) { try waitForEnd(of: socket) }
        return packet
    }

    /// The agent keeps the connection until it exits. Its grace period limits this wait.
    private static func waitForEnd(of socket: borrowing OwnedDescriptor) throws(SystemError) {
        while true {
            do throws(SystemError) {
                if try ProcessSocket.receive(on: socket, bytesMax: 1).isEmpty { return }
            } catch {
                guard error.code == EAGAIN else { throw error }
            }
        }
    }

    private static func explain(_ error: SystemError, _ request: ControlRequest, _ pid: Int32) -> String {
        switch error.code {
        case ECONNREFUSED:
            """
            process \(pid) is not a running agent, or has no control socket in this network namespace; if pgrep piko-agent lists it, \
            use kill -\(request.signalName) \(pid)
            """
        case EAGAIN: "the agent has not answered in \(secondsMax(for: request)) s; its log says whether it did \(request.rawValue) later"
        default: "cannot ask process \(pid): \(error)"
        }
    }

    private static func printable(_ text: String) -> String {
        text.split(separator: "\n").map { TerminalText.safe(String($0)) }.joined(separator: "\n")
    }
}
