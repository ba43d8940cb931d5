// Compares the guards of a listener with those of its successor (rule 5 of docs/access.md). Does no I/O.

internal import PikoConfig
internal import PikoCrypto
internal import PikoText

/// Whom each guard admits, as digests. Nil: the listener lacks that guard.
/// Processes of two releases compare these, so add guards at the end.
struct ListenerGuards: Equatable {
    private let admitted: [Set<String>?]

    init(_ listener: ListenerConfig) {
        let rules = listener.rules
        let auth = listener.basicAuth
        let passwords = auth.hashes.map { "\($0.user):\($0.code)" } + [auth.credentials].filter { !$0.isEmpty }
        let lists: [Set<String>?] = [
            auth.isEnabled ? Set(passwords) : nil,
            rules.people.isEmpty ? nil : Set(rules.people.emails + rules.people.domains),
            rules.addresses.isEmpty ? nil : Set(rules.addresses),
            rules.secretLink.value.map { ["\($0)"] },
            rules.webhook == .off ? nil : ["\(rules.webhook.rawValue):\(rules.webhookSecret)"],
        ]
        admitted = lists.map { list in list.map { Set($0.map(Self.digest)) } }
    }

    private static func digest(_ item: String) -> String { Hex.encode(SHA256.hash(item).prefix(8)) }

    /// A word for each guard: a dash, or its digests between commas.
    var words: [String] { admitted.map { $0?.sorted().joined(separator: ",") ?? "-" } }

    init(words: some Sequence<Substring>) {
        admitted = words.map { $0 == "-" ? nil : Set($0.split(separator: ",").map(String.init)) }
    }

    /// Whether they may refuse a visitor whom the earlier ones admitted.
    func areStricter(than earlier: ListenerGuards) -> Bool {
        admitted.indices.contains { index in
            guard let now = admitted[index] else { return false }
            guard index < earlier.admitted.count, let before = earlier.admitted[index] else { return true }
            return !before.isSubset(of: now)
        }
    }
}
