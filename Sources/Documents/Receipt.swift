// What the answer to every change says: which nodes have it, and what may surprise its author.

/// Where a change has arrived.
package struct NodesDocument: Document {
    package var confirmed: [String] = []
    package var unreachable: [String] = []
    package var failure: String?

    package init() {}

    package init(confirmed: [String], unreachable: [String] = [], failure: String?) {
        self.confirmed = confirmed
        self.unreachable = unreachable
        self.failure = failure
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("confirmed", &confirmed, "The nodes that have the change.")
        fields.map("unreachable", &unreachable, "Members that are down. They catch up when they return.")
        fields.map("failure", &failure, "Why a live node lacks the change. The status is then 202.")
    }
}

/// The last fields of an answer to a change.
package struct Receipt: Document {
    package var nodes: NodesDocument?
    package var warnings: [String]?
    package var report: AccessReport?
    package var isChanged: Bool?

    package init() {}

    package mutating func warn(_ text: String) { warnings = (warnings ?? []) + [text] }

    package mutating func map(_ fields: inout Fields) {
        fields.optional("nodes", &nodes)
        fields.optional("warnings", &warnings, "The change was made, but may not do what was meant.")
        fields.optional("report", &report, "The connected endpoints that gain or lose visitors by a change of a rule or a tenant.")
        fields.optional("changed", &isChanged, "Whether ensureUser, or the write of a rule or a tenant, makes a difference.")
    }
}

/// A document that can answer a change.
package protocol ChangeAnswer: Document {
    var receipt: Receipt { get set }
}

/// The answer to a change that leaves nothing to show.
package struct DoneDocument: ChangeAnswer {
    package var receipt = Receipt()

    package init() {}

    package mutating func map(_ fields: inout Fields) { receipt.map(&fields) }
}
