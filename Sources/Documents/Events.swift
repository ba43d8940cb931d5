// The history of endpoints, nodes and changes.

package struct EventDocument: Document, Sendable {
    package enum Kind: String, FieldWord, Sendable {
        case offline, online, failing, slow, recovered, problem, solved, changed
    }

    package var id = ""
    package var time = DateTime(unixSeconds: 0)
    package var subject = ""
    package var alias: String?
    package var kind = Kind.problem
    package var cause = ""
    package var detail = ""
    package var seconds: UInt64?
    package var failedRequests: UInt64?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("id", &id, "Later events have larger IDs, compared as text.")
        fields.map("time", &time)
        fields.map("subject", &subject, "An endpoint, a node, or the object of a change.")
        fields.optional("alias", &alias, "The subject with its device's present alias.")
        fields.map("event", &kind)
        fields.map("cause", &cause, "A word for programs. For a change, the action in the audit log.")
        fields.map("detail", &detail)
        fields.map("seconds", &seconds, "How long the previous state lasted, if that is known.")
        fields.map("failed_requests", &failedRequests)
    }
}

package struct Period: Document {
    package var start = DateTime(unixSeconds: 0)
    package var end = DateTime(unixSeconds: 0)

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("start", &start)
        fields.map("end", &end)
    }
}

/// Unlike other pages it has no total, because several nodes may have the same event.
package struct EventPage: Document {
    package var items: [EventDocument] = []
    package var next: String?
    package var missingNodes: [String] = []
    package var searched: HistorySubject?
    package var current: [EventDocument] = []
    package var watched: [Period] = []
    package var unwatched: [Period] = []

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("items", &items, "The latest first.")
        fields.map("next", &next, "Pass it as after for the next page. Null on the last page.")
        fields.map("missing_nodes", &missingNodes, "The nodes that did not answer.")
        fields.optional("searched", &searched, "What subject was taken for.")
        fields.map("current", &current, "If the subject is an endpoint: the events that still hold, however old they are.")
        fields.map("watched", &watched, "When at least one of the answering nodes was running, and not cut off.")
        fields.map("unwatched", &unwatched, "The gaps between those times, and after the last one.")
    }
}

package struct TrialMessage: Document {
    package var id = ""
    package var warnings: [String]?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("id", &id, "The webhook-id that the receiver has accepted.")
        fields.optional("warnings", &warnings, "What the webhook will not report.")
    }
}
