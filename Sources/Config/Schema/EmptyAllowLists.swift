// Finds allow lists that are written but empty. Without the key, everyone is admitted. Whoever removes the last entry expects the opposite.
//
// Only what people write is checked. Earlier versions stored empty lists, and those still admit everyone.

/// The check for a whole file.
package enum EmptyAllowLists {
    package static let advice = "is empty; add an entry, or delete the key to admit everyone"

    /// An allow list that no client matches.
    package static let nobody = ["0.0.0.0/32"]

    private static let suffixes = ["access.allow", ".allow_ip", ".allow_email", ".allow_domain"]

    static func isAllowList(_ path: String) -> Bool { suffixes.contains(where: path.hasSuffix) }

    /// `nullRemoves`: the file changes stored settings, and the word `null` removes a key from them.
    package static func mistakes(in root: YAMLNode, fileName: String, nullRemoves: Bool = false) -> [ToleratedError] {
        var found: [ToleratedError] = []
        root.forEachDescendant { list in
            // The decoder reports a list that a variable has left empty.
            guard list.value.isNothing, list.value.variable == .none, isAllowList(list.path) else { return }
            if nullRemoves, list.value.isWrittenNull { return }
            let place = "\(fileName):\(list.position.line):\(list.position.column)"
            var mistake = ToleratedError(list.path, "\(place): \(list.path): \(advice)", isEmptyGuard: true)
            mistake.isEmptyAllowList = true
            found.append(mistake)
        }
        return found
    }
}

extension YAMLNode {
    /// A key whose entries are all commented out has no value either, but does not say `null`.
    package var isWrittenNull: Bool { isNull && content != .scalar(text: "", isQuoted: false) }
}
