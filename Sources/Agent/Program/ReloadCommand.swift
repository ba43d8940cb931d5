// `piko agent reload`: asks a running agent to reload, and turns its verdict into an exit status.

internal import Glibc
internal import PikoReactor

/// The asking side of a `ReloadSignal`.
enum ReloadCommand {
    private static let secondsMax = 10

    /// Returns what to print.
    static func run(process text: String, environment: [String: String]) throws(ProgramError) -> String {
        guard let pid = Int32(text), pid > 0 else {
            throw ProgramError("PID: \"\(TerminalText.safe(text))\" is not a process ID; pgrep piko-agent lists them", status: 2)
        }
        try requireAccess(to: pid)
        // The packaged unit hides even its own agent in /proc, so systemd's word must do.
        if environment["MAINPID"] != text { try requireAgent(pid) }
        let verdict: ReloadSignal.Verdict?
        do {
            verdict = try ReloadSignal.ask(pid, within: .seconds(secondsMax))
        } catch {
            throw ProgramError("cannot signal process \(pid): \(error)")
        }
        switch verdict {
        case .applied: return "The agent has reloaded its configuration.\n"
        case .needsRestart: return "The agent has reloaded, but a restart is needed for some settings. Its log names them.\n"
        case .refused: throw ProgramError("the agent refused its configuration, and keeps the previous one; its log says why")
        case .ending: throw ProgramError("the agent is shutting down, so it has not reloaded")
        case nil:
            return "The agent has not answered in \(secondsMax) s. Version 0.10.0 and older never do. Its log says whether it reloaded.\n"
        }
    }

    private static func requireAccess(to pid: Int32) throws(ProgramError) {
        if kill(pid, 0) == 0 { return }
        if errno == ESRCH { throw ProgramError("there is no process \(pid); pgrep piko-agent lists the agents") }
        throw ProgramError("process \(pid) belongs to another user; run this command as that user, or as root")
    }

    /// SIGHUP would end most other processes, including `piko connect` and an agent that is still starting.
    private static func requireAgent(_ pid: Int32) throws(ProgramError) {
        guard let process = ProcessSignals(pid) else {
            throw ProgramError("/proc hides process \(pid), so it may not be an agent; run this command as root")
        }
        // The static agent may have been installed under any name.
        let names = ["piko-agent", ProcessSignals(getpid())?.name]
        guard names.contains(process.name), process.blocks(SIGHUP), process.blocks(SIGUSR2) else {
            throw ProgramError("process \(pid) (\(TerminalText.safe(process.name))) is not a running agent, so it got no signal")
        }
    }
}
