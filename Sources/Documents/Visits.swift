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
    package var detail = ""

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("id", &id, "Later items have larger IDs, compared as text.")
        fields.map("time", &time, "The visit's first or last use.")
        fields.map("subject", &subject, "The endpoint.")
        fields.optional("alias", &alias, "The endpoint's name with its device's present alias.")
        fields.map("event", &kind)
        fields.map("visitor", &visitor, "user NAME, login ADDRESS or token HOLDER.")
        fields.map("address", &address, "The visitor's IP address, or * for visits that were merged at a limit.")
        fields.map("node", &node, "The node that admitted the visitor.")
        fields.map("seconds", &seconds, "How long the visit has lasted. Null in the history's connected items.")
        fields.map("detail", &detail)
    }
}

package struct VisitPage: Document {
    package var items: [VisitDocument] = []
    package var next: String?
    package var missingNodes: [String] = []

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("items", &items, "The latest first.")
        fields.map("next", &next, "Pass it as after for the next page. Null on the last page.")
        fields.map("missing_nodes", &missingNodes, "The nodes that did not answer.")
    }
}
