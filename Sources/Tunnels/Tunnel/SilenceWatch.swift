// Tells a server that is gone from one at the end of a slow path: a transfer that fills the path is ahead of the server's answer to a ping.

internal import PikoBase
internal import PikoReactor

/// Watches a server that owes an answer.
final class SilenceWatch {
    private let progress: () -> UInt64?
    private let interval: Duration
    private var last: UInt64?
    private var timer: CallbackTimer?

    /// `progress`: changes whenever the server's machine takes bytes of a transfer; nil: none is under way. `gone`: the server is silent, and takes none.
    init(_ loop: Loop, every interval: Duration = .seconds(1), progress: @escaping () -> UInt64?, gone: @escaping () -> Void) {
        self.progress = progress
        self.interval = interval
        timer = CallbackTimer(loop) { [unowned self] in look(gone) }
    }

    /// The server owes an answer. `gone` is called later, unless `end` is.
    func begin() {
        last = progress()
        timer?.schedule(after: last == nil ? .zero : interval)
    }

    /// It has answered, or is of no interest any more.
    func end() { timer?.cancel() }

    private func look(_ gone: () -> Void) {
        let now = progress()
        guard let now, now != last else { return gone() }
        last = now
        timer?.schedule(after: interval)
    }
}
