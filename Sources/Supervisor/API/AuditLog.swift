// One log line for each change that an operator makes, on the node that took it.

import PikoReactor
import PikoTelemetry

/// Writes at every `log.level`.
struct AuditLog {
    static let controlSocket = "control socket"
    private let log: Logger

    init(_ main: Logger) {
        let settings = LogSettings(format: main.isForPeople ? .human : .json)
        log = Logger(settings: settings, clock: { SystemClock.unixNanoseconds }, sink: StandardErrorSink())
        log.counters = main.counters
    }

    /// `action` is a word such as "user.revoke". `detail` must hold no secret.
    func note(action: String, object: String, author: String = Self.controlSocket, client: String = "", detail: String = "") {
        log.info(.admin, "audit") {
            $0.field("action", action)
            if !object.isEmpty { $0.field("object", object) }
            $0.field("author", author)
            if !client.isEmpty { $0.field("client", client) }
            if !detail.isEmpty { $0.field("detail", detail) }
        }
    }
}
