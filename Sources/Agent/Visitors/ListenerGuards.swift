// Compares the guards of a listener with those of its successor (rule 5 of docs/access.md). Does no I/O.

internal import PikoConfig

/// Whom each guard admits. Nil: the listener lacks that guard.
struct ListenerGuards: Equatable {
    private let admitted: [Set<String>?]

    init(_ listener: ListenerConfig) {
        let rules = listener.rules
        let auth = listener.basicAuth
        let passwords = auth.hashes.map { "\($0.user):\($0.code)" } + [auth.credentials].filter { !$0.isEmpty }
        admitted = [
            auth.isEnabled ? Set(passwords) : nil,
            rules.people.isEmpty ? nil : Set(rules.people.emails + rules.people.domains),
            rules.addresses.isEmpty ? nil : Set(rules.addresses),
            rules.secretLink.value.map { ["\($0)"] },
            rules.webhook == .off ? nil : ["\(rules.webhook.rawValue):\(rules.webhookSecret)"],
        ]
    }

    /// Whether they may refuse a visitor whom the earlier ones admitted.
    func areStricter(than earlier: ListenerGuards) -> Bool {
        zip(admitted, earlier.admitted).contains { now, before in now.map { before?.isSubset(of: $0) != true } ?? false }
    }
}
