// Signals as calls from the loop: the signals are blocked and read from a descriptor, so no handler ever interrupts.
//
// Programs that listen for SIGTERM get it, too, when the terminal that they were started in is closed (TerminalHangup.swift).
internal import Glibc
internal import PikoCIOCore

/// Calls a handler for each of the given signals that the process gets.
public final class SignalSource {
    private let descriptor: OwnedDescriptor
    private let handler: (Int32) -> Void
    private var source: ReadinessSource?
    /// Whether the program knows what to do at a SIGHUP; otherwise it ends, as without a handler.
    private let takesHangups: Bool
    private let hangup: TerminalHangup
    private var hasHungUp = false
    /// Looks again at a SIGHUP of the shell.
    private var doubt: CallbackTimer?
    private var doubtful = TerminalHangup.Sender.kernel

    /// Blocks the signals in this thread (and those started later) and starts to listen. They stay blocked after `close`.
    public init(_ loop: Loop, signals: [Int32], handler: @escaping (Int32) -> Void) throws(SystemError) {
        self.handler = handler
        hangup = TerminalHangup()
        takesHangups = signals.contains(SIGHUP)
        let endsAtHangup = !takesHangups && signals.contains(SIGTERM) && !cio_signal_ignores_hangup()
        let all = endsAtHangup ? signals + [SIGHUP] : signals
        let opened = unsafe all.withUnsafeBufferPointer { unsafe cio_signal_open($0.baseAddress, UInt32($0.count)) }
        descriptor = OwnedDescriptor(try opened.orThrow("signalfd"))
        source = try ReadinessSource(loop, readable: descriptor.raw) { [unowned self] in self.read() }
        if signals.contains(SIGTERM) { doubt = CallbackTimer(loop) { [unowned self] in self.hungUp(by: self.doubtful, isLate: true) } }
    }

    deinit { source?.close() }

    private func read() {
        while source != nil {
            var sender: pid_t = 0
            var isFromKernel = false
            let signal = unsafe cio_signal_read_from(descriptor.raw, &sender, &isFromKernel)
            if signal <= 0 { return }
            if signal == SIGHUP, doubt != nil {
                hungUp(by: isFromKernel ? .kernel : .process(sender))
            } else {
                handler(signal)
            }
        }
    }

    private func hungUp(by sender: TerminalHangup.Sender, isLate: Bool = false) {
        guard takesHangups else { return end() }
        switch hangup.meaning(of: sender, hasTerminal: cio_process_has_terminal(), isLate: isLate) {
        case .request:
            handler(SIGHUP)
        case .unclear:
            doubtful = sender
            doubt?.schedule(after: TerminalHangup.suspicionTime)
        case .end:
            end()
        case .nothing:
            break
        }
    }

    /// Shell and kernel both tell of a closed terminal, and a second SIGTERM would cut what is being finished.
    private func end() {
        doubt?.cancel()
        guard !hasHungUp else { return }
        hasHungUp = true
        handler(SIGTERM)
    }

    /// Stops listening.
    public func close() {
        source?.close()
        source = nil
        doubt?.cancel()
    }

    /// Lets writes to closed pipes and sockets fail with EPIPE instead of ending the process.
    public static func ignorePipeSignal() { cio_signal_ignore_pipe() }
}
