// A part of a long list.

/// The answer of every operation that lists.
package struct Page<Item: Document>: Document {
    package var items: [Item] = []
    package var total = 0
    package var next: String?
    package var missingNodes: [String]?

    package static var schemaName: String { Item.schemaName + "Page" }

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("items", &items)
        fields.map("total", &total, "Matches on all pages.")
        fields.map("next", &next, "Pass it as after for the next page. Null on the last page.")
        fields.optional("missing_nodes", &missingNodes, "For a list that asks every node: the nodes that did not answer.")
    }
}
