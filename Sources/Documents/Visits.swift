// The history of access.

/// The start or the end of one visitor's use of an endpoint, from one address and at one node.
package struct VisitDocument: Document {
    package enum Kind: String, FieldWord, Sendable {
        case connected, disconnected
    }

    package var id = ""
    package var time = DateTime(unixSeconds: 0)
    package var subject = ""
    package var alias: String?
    package var kind = Kind.connected
    package var visitor = ""
    package var address = ""
    package var node = ""
    package var seconds: UInt64?
    package var openSeconds: UInt64?
    package var detail = ""

    /// How `visitor` starts for a user without reach.
    package static let refusedPrefix = "refused "

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("id", &id, "Later items have larger IDs, compared as text. A visit's two share their last 12 digits but one bit.")
        fields.map("time", &time, "The visit's first or last use.")
        fields.map("subject", &subject, "The endpoint.")
        fields.optional("alias", &alias, "The endpoint's name with its device's present alias.")
        fields.map("event", &kind)
        fields.map("visitor", &visitor, "user NAME, login ADDRESS, token HOLDER, token #JTI, or, only with refused=true, refused NAME.")
        fields.map("address", &address, "The visitor's IP address, or * for visits that were merged at a limit.")
        fields.map("node", &node, "The node that admitted the visitor.")
        fields.map("seconds", &seconds, "How long the visit has lasted. Null in the history's connected items.")
        fields.optional("open_seconds", &openSeconds, "In a connected item whose visit has no disconnected item yet: its length so far.")
        fields.map("detail", &detail)
    }
}

package struct VisitPage: Document {
    package var items: [VisitDocument] = []
    package var next: String?
    package var missingNodes: [String] = []
    package var searched: HistorySubject?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("items", &items, "The latest first.")
        fields.map("next", &next, "Pass it as after for the next page. Null on the last page.")
        fields.map("missing_nodes", &missingNodes, "The nodes that did not answer.")
        fields.optional("searched", &searched, "What subject was taken for.")
    }
}
