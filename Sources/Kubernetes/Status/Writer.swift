// Sends statuses and Events to the API, one after another over one connection.

internal import PikoBase
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTunnels

/// Works through the writes that are due.
final class Writer {
    /// Called just before a write is sent.
    var began: (Write) -> Void = { _ in }
    var ended: (Write, WriteResult) -> Void = { _, _ in }
    private(set) var failures: UInt64 = 0

    private let connection: APIConnection
    private let className: String
    private let logger: Logger
    private var queue: ArraySlice<Write> = []
    private var isBusy = false
    private var pause: CallbackTimer?
    private var warnings = WarningLimit()

    /// The pause after the API was unreachable or overloaded.
    private static let pauseTime = Duration.seconds(1)

    init(_ api: APIServer, className: String) {
        connection = APIConnection(api)
        self.className = className
        logger = api.context.logger
        pause = CallbackTimer(api.context.loop) { [unowned self] in next() }
    }

    /// Replaces the writes that wait.
    func send(_ writes: [Write]) {
        queue = writes[...]
        if !isBusy { next() }
    }

    private func next() {
        isBusy = !queue.isEmpty
        guard let write = queue.popFirst() else { return connection.close() }
        began(write)
        let time = Timestamp.text(unixSeconds: SystemClock.unixNanoseconds / 1_000_000_000)
        connection.send(write.request(className: className, time: time)) { [unowned self] result in
            guard case .failure(let failure) = result else { return end(write, .done) }
            switch (failure.status, write.content) {
            // The object is gone, or another replica has sent the Event.
            case (404, _), (409, .event): end(write, .done)
            case (409, .status): end(write, .outdated)
            default: note(failure, of: write)
            }
        }
    }

    private func end(_ write: Write, _ result: WriteResult) {
        ended(write, result)
        next()
    }

    private func note(_ failure: APIFailure, of write: Write) {
        failures += 1
        if warnings.isDue(SystemClock.now) {
            logger.warn(.main, "cannot write a status or an Event") {
                $0.field("object", write.object.key.description)
                $0.field("err", failure.description)
            }
        }
        // A refusal concerns one object, and must not hold up the others.
        if [400, 403, 422].contains(failure.status) { return end(write, .failed) }
        ended(write, .failed)
        pause?.schedule(after: Self.pauseTime)
    }
}
