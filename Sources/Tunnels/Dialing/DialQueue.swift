// Gives the sessions to one server their turns to connect, as many at a time as `DialWindow` allows.

internal import PikoBase
internal import PikoReactor

/// The attempts that run or wait. Each listener has at most one, which bounds the queue.
final class DialQueue {
    /// One attempt's place.
    final class Turn {
        /// Set while it waits.
        fileprivate var begin: ((ConnectError?) -> Void)?
        /// Set while it runs.
        fileprivate var began: Instant?
    }

    private let loop: Loop
    private var window = DialWindow()
    private var running = 0
    private var waiting: ArraySlice<Turn> = []
    private var lastAnswer: Instant?
    /// Why the server is unreachable, until those that wait have been told.
    private var failure: ConnectError?
    private var timer: CallbackTimer?

    init(_ loop: Loop) {
        self.loop = loop
        timer = CallbackTimer(loop) { [unowned self] in advance() }
    }

    /// `begin` runs once unless the turn is cancelled: now or later with nil, or later with an error if the server is unreachable.
    func enter(_ begin: @escaping (ConnectError?) -> Void) -> Turn {
        let turn = Turn()
        turn.begin = begin
        if running == 0, waiting.isEmpty { window = DialWindow() }
        if running < window.size, waiting.isEmpty { start(turn) } else { waiting.append(turn) }
        return turn
    }

    /// If the server has answered nobody during a failed attempt, the waiting ones fail too. They can then try another server.
    func finish(_ turn: Turn, _ result: Result<ServerConnection, ConnectError>) {
        guard let began = turn.began else { return }
        if case .failure(let error) = result, error.status == nil {
            window.failed()
            if !waiting.isEmpty, lastAnswer.map({ $0 < began }) ?? true { failure = error }
        } else {
            lastAnswer = loop.now
            failure = nil
            window.answered(after: loop.now - began)
        }
        cancel(turn)
    }

    func cancel(_ turn: Turn) {
        turn.begin = nil
        if turn.began.take() != nil { running -= 1 }
        // Not from within the caller, which may be about to cancel the others too.
        if !waiting.isEmpty { timer?.schedule(after: .zero) }
    }

    private func start(_ turn: Turn) {
        guard let begin = turn.begin.take() else { return }
        running += 1
        turn.began = loop.now
        begin(nil)
    }

    private func advance() {
        if let error = failure.take() {
            for turn in exchange(&waiting, with: []) { turn.begin.take()?(error) }
        }
        while running < window.size, let turn = waiting.popFirst() { start(turn) }
        if waiting.isEmpty { waiting = [] }
    }
}
