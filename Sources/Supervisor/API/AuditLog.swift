// One log line for each change that an operator makes, on the node that took it.

import PikoControl
import PikoJSON
import PikoReactor
import PikoTelemetry

/// What an operation says about its change. It must hold no secret.
struct AuditEntry: Equatable {
    /// By default, the row's word.
    var action = ""
    /// By default, the name in the path.
    var object = ""
    var detail = ""
    /// The names of the fields that the change has set.
    var fields: [String] = []
    /// Whether the change suspends or resumes its object. Only the event says so.
    var suspends: Bool?
    /// If set, the event belongs to this tenant and not to the object.
    var tenant = ""
    /// False if the call has left everything as it was. It then has a log line, but no event.
    var isChange = true
    /// The event's subject, if it is neither the tenant nor the object.
    var subject = ""
    /// The detail in pieces that the log does not cut.
    var pieces: [String] {
        var pieces = [""]
        var room = LogLimits.fieldBytesMax
        for scalar in detail.unicodeScalars {
            // The most bytes that the log may write for it.
            let cost = !(" "..."~").contains(scalar) ? 12 : scalar == "\"" || scalar == "\\" ? 2 : 1
            if cost > room {
                pieces.append("")
                room = LogLimits.fieldBytesMax
            }
            pieces[pieces.count - 1].unicodeScalars.append(scalar)
            room -= cost
        }
        return pieces
    }
}

extension AuditEntry {
    /// For a request without secrets.
    init(values: JSONValue) {
        let suspends = values["suspended"].map { $0 == .bool(true) }
        self.init(detail: values.documentText, fields: values.allMembers.map(\.name), suspends: suspends)
    }
}

/// Writes at every `log.level`.
struct AuditLog {
    static let controlSocket = "control socket"
    private let log: Logger
    private let keep: (AuditEntry, Caller) -> Void

    init(_ main: Logger, keep: @escaping (AuditEntry, Caller) -> Void) {
        self.keep = keep
        let settings = LogSettings(format: main.isForPeople ? .human : .json)
        log = Logger(settings: settings, clock: { SystemClock.unixNanoseconds }, sink: StandardErrorSink.shared)
        log.counters = main.counters
    }

    /// A log line has a limit, so a long detail goes on in further lines.
    func note(_ entry: AuditEntry, by caller: Caller) {
        if entry.isChange { keep(entry, caller) }
        for (index, piece) in entry.pieces.enumerated() {
            log.info(.admin, index == 0 ? "audit" : "audit continued") {
                $0.field("action", entry.action)
                if !entry.object.isEmpty { $0.field("object", entry.object) }
                $0.field("author", caller.author ?? "")
                if let maker = caller.keyMaker { $0.field("key_created_by", maker) }
                if !caller.address.isEmpty { $0.field("client", caller.address) }
                if !piece.isEmpty { $0.field("detail", piece) }
                if index == 0, !entry.fields.isEmpty { $0.field("fields", entry.fields) }
            }
        }
    }

    /// For a change that is not the answer of a row, such as a join.
    func note(action: String, object: String, author: String, detail: String = "") {
        note(AuditEntry(action: action, object: object, detail: detail), by: Caller(standing: .admin, author: author))
    }

    func noteRefusedKey(id: String, client: String) {
        log.warn(.admin, "admin key refused") {
            $0.field("key_id", id)
            $0.field("client", client)
        }
    }
}
