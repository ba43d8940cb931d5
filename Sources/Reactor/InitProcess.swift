// Lets SIGTERM and SIGINT stop process 1 of a container. The kernel drops its signals unless it handles or blocks them.

internal import Glibc

/// Does nothing in any other process.
public enum InitProcess {
    private static let stopSignals = [SIGTERM, SIGINT]

    /// Exits with the shell's status for the signal, until a `SignalSource` takes the signals over.
    public static func exitOnStopSignals() {
        guard System.processIdentifier == 1 else { return }
        for number in stopSignals { signal(number) { _exit(128 + $0) } }
        changeMask(SIG_UNBLOCK)
    }

    /// An exec removes the handlers, but keeps blocked signals for the next program.
    public static func holdStopSignals() {
        guard System.processIdentifier == 1 else { return }
        changeMask(SIG_BLOCK)
    }

    private static func changeMask(_ change: Int32) {
        var signals = sigset_t()
        unsafe sigemptyset(&signals)
        for number in stopSignals { unsafe sigaddset(&signals, number) }
        unsafe pthread_sigmask(change, &signals, nil)
    }
}
