// Finds list items that a forgotten dash has joined. YAML reads "- OLD" and an indented "NEW" as the one item "OLD NEW".
//
// In most lists, such an item is invalid anyway. A key or a group's name may contain spaces, so it would be accepted and match nothing.
// Programs that fold long values fill the first line, so a first line of one word is a person's mistake.

/// The check for a whole file.
package enum MissingDash {
    /// The messages never show the item, which may be a secret.
    package static func mistakes(in root: YAMLNode, fileName: String) -> [ToleratedError] {
        joinedItems(in: root, at: []).map { path, position in
            let key = path.joined(separator: ".")
            let place = "\(fileName):\(position.line):\(position.column)"
            let remedy = "add the missing dash before the next line, or quote the whole item"
            return ToleratedError(key, "\(place): \(key): this item continues on the next line; \(remedy)")
        }
    }

    private static func joinedItems(in node: YAMLNode, at path: [String]) -> [(path: [String], position: TextPosition)] {
        switch node.content {
        case .scalar:
            return []
        case .map(let entries):
            return entries.flatMap { joinedItems(in: $0.value, at: path + [$0.key]) }
        case .list(let items) where holdsKeysOrGroups(path.last ?? ""):
            return items.filter(\.continuesAfterOneWord).map { (path, $0.position) }
        case .list(let items):
            return items.enumerated().flatMap { joinedItems(in: $1, at: path + [String($0)]) }
        }
    }

    private static func holdsKeysOrGroups(_ key: String) -> Bool {
        let lastWord = key.split { $0 == "_" || $0 == "." }.last ?? ""
        return ["key", "keys", "groups"].contains(lastWord)
    }
}
