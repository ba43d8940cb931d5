// Paging and searching. A cursor is the last item's key, so items that come or go between two pages shift no others.

import PikoJSON
import PikoText

/// The parameters of a list.
struct ListQuery {
    let limit: Int
    let search: String
    let state: String?
    private let after: String?
    private let sought: [UInt8]

    /// `others`: the further parameters that this list takes.
    init(_ query: [String: String], states: [String] = [], others: [String] = []) throws(APIError) {
        let known = ["limit", "after", "search"] + (states.isEmpty ? [] : ["state"]) + others
        if let unknown = query.keys.filter({ !known.contains($0) }).min() {
            throw APIError(field: unknown, "is unknown; the parameters are \(known.joined(separator: ", "))")
        }
        guard let limit = Int(query["limit"] ?? "100"), (1...1_000).contains(limit) else {
            throw APIError(field: "limit", "must be a whole number from 1 to 1000")
        }
        (self.limit, search, state, after) = (limit, query["search"] ?? "", query["state"], query["after"])
        sought = ASCII.lowercased(search.utf8)
        if search.unicodeScalars.count > 255 { throw APIError(field: "search", "is longer than 255 characters") }
        if let state, !states.contains(state) { throw APIError(field: "state", "must be one of \(states.joined(separator: ", "))") }
    }

    /// Whether an item with these texts and this state is wanted.
    func matches(_ texts: @autoclosure () -> [String], state: @autoclosure () -> String = "") -> Bool {
        (sought.isEmpty || texts().contains { finds(in: Array($0.utf8)) }) && (self.state == nil || self.state == state())
    }

    func finds(in text: [UInt8]) -> Bool {
        guard text.count >= sought.count else { return false }
        for start in 0...text.count - sought.count {
            var length = 0
            while length < sought.count, ASCII.lowercased(text[start + length]) == sought[length] { length += 1 }
            if length == sought.count { return true }
        }
        return false
    }

    /// The page's items in order, and one more if there is another page. Keys must be unique.
    func select<Item>(_ items: [Item], key: (Item) -> String) -> [Item] {
        let keys = items.map(key)
        let later = keys.indices.filter { index in after.map { $0 < keys[index] } ?? true }
        return later.sorted { keys[$0] < keys[$1] }.prefix(limit + 1).map { items[$0] }
    }

    /// One page of the matching items.
    func page<Item>(_ items: [Item], total: Int? = nil, key: (Item) -> String, json: (Item) -> JSONValue?) -> JSONValue {
        let selected = select(items, key: key)
        return JSONValue(fields: [
            "items": .array(selected.prefix(limit).compactMap(json)), "total": .count(total ?? items.count),
            "next": .text(selected.count > limit ? key(selected[limit - 1]) : nil),
        ])
    }
}
