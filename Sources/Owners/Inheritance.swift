// Finds the routes, header values, exemptions and reach that were meant for one owner, and that a new user or fleet would get. Pure.

import PikoBase
public import PikoServerSettings

/// The names that must stay free until the operator removes such a setting (rule 6 of docs/access.md).
public struct Inheritance {
    private let index: UserIndex
    /// What names a word, and what covers all words with a prefix.
    private var words: [String: String]
    private var prefixes: [String: String]

    public init(_ index: UserIndex, _ named: OperatorEndpoints) {
        self.index = index
        words = named.exemptions
        prefixes = named.prefixReferences
        for case (.user(let word), let use) in named.references { words[word] = use }
        for user in index.usersWithReach.compactMap({ index.users[$0] }) {
            for (item, _) in user.reachFacts {
                let use = "the user \(user.name) has reach to \"\(item)\""
                if let word = UserIndex.word(ofReach: item) { words[word] = use }
                if let prefix = OwnerName.openPrefix(of: item) { prefixes[prefix] = use }
            }
        }
    }

    /// What a new user of this name would get from another owner, or nil.
    public func ofUser(_ name: String) -> String? {
        if index.mayHaveFleet(name) { return "a fleet has it until you revoke its enrolment token permanently" }
        if hasHadOwner(name) { return reference(for: name) }
        return coveringPrefixes(of: name).first(where: hasHadOwner).flatMap { prefixes[$0] }
    }

    /// The words under which no new fleet may start. One that ends with "*" is a prefix. A fleet may follow a fleet, since both are the
    /// operator's.
    public var closedToFleets: Set<String> {
        let former =
            prefixes.isEmpty
            ? words.keys.filter { index.tombstones[$0] != nil } : index.tombstones.keys.filter { reference(for: $0) != nil }
        return Set(former + prefixes.keys.filter(hasHadUser).map { $0 + "*" })
    }

    private func reference(for name: String) -> String? { words[name] ?? coveringPrefixes(of: name).first.flatMap { prefixes[$0] } }

    private func coveringPrefixes(of name: String) -> [String] { name.indices.map { String(name[...$0]) }.filter { prefixes[$0] != nil } }

    private func hasHadUser(_ name: String) -> Bool { index.tombstones[name] != nil || !index.users(named: name).isEmpty }

    private func hasHadOwner(_ name: String) -> Bool { hasHadUser(name) || index.hasHadFleet(name) }
}
