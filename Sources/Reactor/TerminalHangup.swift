// Tells two kinds of SIGHUP apart: `kill -HUP`, which asks for a reload, and the one that a closed terminal brings, which ends a program.
//
// The kernel sends SIGHUP to the shell and to the foreground job when the terminal closes. The shell then sends it to its jobs, so that a
// program in the background gets it from a process, just as from `kill`. What tells them apart then is that the sender is the shell, and
// that the terminal is gone, at once or a moment later. The decision is pure; `SignalSource` asks for the facts.
internal import Glibc
internal import PikoCIOCore

/// What is known of the terminal that a program was started in.
public struct TerminalHangup: Sendable {
    /// Who sent a SIGHUP.
    public enum Sender: Equatable, Sendable {
        case kernel
        case process(Int32)
    }

    public enum Meaning: Equatable, Sendable {
        /// Somebody asks for a reload.
        case request
        /// The terminal was closed, and the program ends with it.
        case end
        /// The terminal was closed, but the program was started to outlive it (`nohup`).
        case nothing
        /// The shell sent it and the terminal is still there: ask again after `suspicionTime`.
        case unclear
    }

    /// How long a shell may take to end after it has told its jobs.
    public static let suspicionTime = Duration.milliseconds(200)

    private let hadTerminal: Bool
    private let outlivesTerminal: Bool
    private let shells: [Int32]

    /// `shells`: the processes that pass on the terminal's hang-up, which are the parent and the session's leader.
    public init(hadTerminal: Bool, outlivesTerminal: Bool, shells: [Int32]) {
        self.hadTerminal = hadTerminal
        self.outlivesTerminal = outlivesTerminal
        self.shells = shells.filter { $0 > 0 }
    }

    /// The facts of this process. To be called at its start.
    init() {
        self.init(
            hadTerminal: cio_process_has_terminal(), outlivesTerminal: cio_signal_ignores_hangup(), shells: [getppid(), getsid(0)])
    }

    /// What a SIGHUP means. `isLate`: it came `suspicionTime` ago.
    public func meaning(of sender: Sender, hasTerminal: Bool, isLate: Bool = false) -> Meaning {
        switch sender {
        case .kernel:
            return outlivesTerminal ? .nothing : .end
        case .process(let number):
            guard hadTerminal, shells.contains(number) else { return .request }
            if hasTerminal { return isLate ? .request : .unclear }
            return outlivesTerminal ? .nothing : .end
        }
    }
}
