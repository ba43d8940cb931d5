// Paging and searching. A cursor is the last item's key, so items that come or go between two pages shift no others.

package import PikoDocuments
import PikoText

/// The parameters of a list.
package struct ListQuery {
    package let limit: Int
    package let search: String
    package let state: String?
    private let after: String?
    private let sought: [UInt8]

    private static let limits = 1...1_000

    /// For the row of a list, whose items may have states.
    package static func parameters(_ state: (any FieldValue.Type)? = nil) -> [Parameter] {
        var limit = Parameter("limit", Int.self, "100 by default.")
        limit.field.limits = .range(limits)
        var all = [
            limit,
            Parameter("after", String.self, "The next of the previous page."),
            Parameter("search", String.self, "Text in a name, note, host or label, in either case."),
        ]
        if let state { all.append(Parameter("state", state)) }
        return all
    }

    /// `others`: the further parameters that this list takes.
    package init(_ query: [String: String], states: [String] = [], others: [String] = []) throws(Refusal) {
        let known = ["limit", "after", "search"] + (states.isEmpty ? [] : ["state"]) + others
        if let unknown = query.keys.filter({ !known.contains($0) }).min() {
            throw Refusal(field: unknown, "is unknown; the parameters are \(known.joined(separator: ", "))")
        }
        guard let limit = Int(query["limit"] ?? "100"), Self.limits.contains(limit) else {
            throw Refusal(field: "limit", "must be a whole number from 1 to 1000")
        }
        self.limit = limit
        search = query["search"] ?? ""
        state = query["state"]
        after = query["after"]
        sought = ASCII.lowercased(search.utf8)
        if search.unicodeScalars.count > 255 { throw Refusal(field: "search", "is longer than 255 characters") }
        if let state, !states.contains(state) { throw Refusal(field: "state", "must be one of \(states.joined(separator: ", "))") }
    }

    /// Whether an item with these texts and this state is wanted.
    package func matches(_ texts: @autoclosure () -> [String], state: @autoclosure () -> String = "") -> Bool {
        (sought.isEmpty || texts().contains { finds(in: Array($0.utf8)) }) && (self.state == nil || self.state == state())
    }

    package func finds(in text: [UInt8]) -> Bool {
        guard text.count >= sought.count else { return false }
        for start in 0...text.count - sought.count {
            var length = 0
            while length < sought.count, ASCII.lowercased(text[start + length]) == sought[length] { length += 1 }
            if length == sought.count { return true }
        }
        return false
    }

    /// The page's items in order, and one more if there is another page. Keys must be unique.
    package func select<Item>(_ items: [Item], key: (Item) -> String) -> [Item] {
        let keys = items.map(key)
        let later = keys.indices.filter { index in after.map { $0 < keys[index] } ?? true }
        return later.sorted { keys[$0] < keys[$1] }.prefix(limit + 1).map { items[$0] }
    }

    /// One page of the matching items.
    package func page<Item, Shown>(_ items: [Item], total: Int? = nil, key: (Item) -> String, document: (Item) -> Shown?) -> Page<Shown> {
        let selected = select(items, key: key)
        var page = Page<Shown>()
        page.items = selected.prefix(limit).compactMap(document)
        page.total = total ?? items.count
        page.next = selected.count > limit ? key(selected[limit - 1]) : nil
        return page
    }

    /// The same for a long list. Without a search or a state, it reads only the page's items. With one, the total needs all of them.
    package func page<Item, Shown>(_ list: SortedList<Item>, where isWanted: (Item) -> Bool, document: (Item) -> Shown?) -> Page<Shown> {
        let found = search.isEmpty && state == nil ? list : list.filter(isWanted)
        let candidates = found.entries(after: after ?? "").prefix(limit + 1)
        return page(Array(candidates), total: found.count, key: { $0.key }, document: { document($0.item) })
    }
}

/// Items in the order of their keys. A store keeps it until they change, so that all pages share one sort.
package struct SortedList<Item> {
    private var entries: [(key: String, item: Item)]

    /// Keys must be unique, and not empty.
    package init(_ items: some Sequence<Item>, key: (Item) -> String) {
        entries = items.map { (key: key($0), item: $0) }.sorted { $0.key < $1.key }
    }

    fileprivate var count: Int { entries.count }

    fileprivate func filter(_ isWanted: (Item) -> Bool) -> SortedList {
        var found = self
        found.entries = entries.filter { isWanted($0.item) }
        return found
    }

    fileprivate func entries(after cursor: String) -> ArraySlice<(key: String, item: Item)> {
        var low = 0
        var high = entries.count
        while low < high {
            let middle = (low + high) / 2
            if entries[middle].key <= cursor { low = middle + 1 } else { high = middle }
        }
        return entries[low...]
    }
}
