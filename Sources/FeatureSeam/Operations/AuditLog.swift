// One log line for each change that an operator makes, on the node that took it.

import PikoControl
package import PikoJSON
import PikoReactor
package import PikoTelemetry

/// What an operation says about its change. It must hold no secret.
package struct AuditEntry: Equatable {
    /// By default, the row's word.
    package var action: String
    /// By default, the name in the path.
    package var object: String
    package var detail: String
    /// The names of the fields that the change has set.
    package var fields: [String]
    /// Whether the change suspends or resumes its object. Only the event says so.
    package var suspends: Bool?
    /// If set, the event belongs to this tenant and not to the object.
    package var tenant: String
    /// False if the call has left everything as it was. It then has a log line, but no event.
    package var isChange: Bool
    /// The event's subject, if it is neither the tenant nor the object.
    package var subject: String
    /// Further events without a log line, for others whom the change concerns.
    package var related: [AuditEntry] = []
    /// Whether the event takes the room of its subject's owner, as an outage does, and not that of the audit log.
    package var takesOwnersRoom = false

    /// As a `tenant`, it files the event under each of them.
    package static let everyTenant = "*/"

    package init(
        action: String = "", object: String = "", detail: String = "", fields: [String] = [], suspends: Bool? = nil, tenant: String = "",
        isChange: Bool = true, subject: String = ""
    ) {
        self.action = action
        self.object = object
        self.detail = detail
        self.fields = fields
        self.suspends = suspends
        self.tenant = tenant
        self.isChange = isChange
        self.subject = subject
    }

    /// The detail in pieces that the log does not cut.
    package var pieces: [String] {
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
    package init(values: JSONValue) {
        let suspends = values["suspended"].map { $0 == .bool(true) }
        self.init(detail: values.documentText, fields: values.allMembers.map(\.name), suspends: suspends)
    }
}

/// Writes at every `log.level`.
package struct AuditLog {
    package static let controlSocket = "control socket"
    private let log: Logger
    /// Makes an event without a log line.
    package let keep: (AuditEntry, Caller) -> Void

    package init(_ main: Logger, keep: @escaping (AuditEntry, Caller) -> Void) {
        self.keep = keep
        let settings = LogSettings(format: main.isForPeople ? .human : .json)
        log = Logger(settings: settings, clock: { SystemClock.unixNanoseconds }, sink: StandardErrorSink.shared)
        log.counters = main.counters
    }

    /// A log line has a limit, so a long detail goes on in further lines.
    package func note(_ entry: AuditEntry, by caller: Caller) {
        if entry.isChange { keep(entry, caller) }
        for other in entry.related { keep(other, caller) }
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
    package func note(action: String, object: String, author: String, detail: String = "") {
        note(AuditEntry(action: action, object: object, detail: detail), by: Caller(role: .admin, author: author))
    }

    package func noteRefusedKey(id: String, client: String) {
        log.warn(.admin, "admin key refused") {
            $0.field("key_id", id)
            $0.field("client", client)
        }
    }
}
