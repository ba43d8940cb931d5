// Sends statuses and Events to the API, one after another over one connection.

internal import PikoBase
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTunnels

/// Works through the writes that are due.
final class Writer {
    /// Called just before a write is sent.
    var began: (Write) -> Void = { _ in }
    /// Called with the time to wait before the write is tried again.
    var failed: (Write, Duration) -> Void = { _, _ in }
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
            guard case .failure(let failure) = result else { return next() }
            switch (failure.status, write.content) {
            // The object is gone, or another replica has sent the Event.
            case (404, _), (409, .event): return next()
            // The object has changed, and the watch will bring its new version.
            case (409, .status):
                failed(write, .milliseconds(500))
                return next()
            default: note(failure, of: write)
            }
        }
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
        let isRefusal = [400, 403, 422].contains(failure.status)
        failed(write, isRefusal ? .seconds(60) : .seconds(5))
        if isRefusal { next() } else { pause?.schedule(after: Self.pauseTime) }
    }
}
