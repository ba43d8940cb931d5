// Listeners of one agent that serve the same endpoint. Each request goes to any of them, so a guard that only some have guards nothing.

/// Finds such guards, and gives them to the other listeners.
enum SharedEndpoints {
    /// One kind of guard.
    private struct Guard: Sendable {
        let keys: String
        let isSet: @Sendable (ListenerConfig) -> Bool
        let copy: @Sendable (_ from: ListenerConfig, _ to: inout ListenerConfig) -> Void
    }

    private static let guards = [
        Guard(keys: "basic_auth", isSet: { $0.basicAuth.isEnabled }, copy: { $1.basicAuth = $0.basicAuth }),
        Guard(keys: "allow_email or allow_domain", isSet: { !$0.rules.people.isEmpty }, copy: { $1.rules.people = $0.rules.people }),
        Guard(keys: "allow_ip", isSet: { !$0.rules.addresses.isEmpty }, copy: { $1.rules.addresses = $0.rules.addresses }),
        Guard(keys: "secret_link", isSet: { $0.rules.secretLink.value != nil }, copy: { $1.rules.secretLink = $0.rules.secretLink }),
        Guard(keys: "verify_webhook", isSet: { $0.rules.webhook != .off }) {
            ($1.rules.webhook, $1.rules.webhookSecretFile) = ($0.rules.webhook, $0.rules.webhookSecretFile)
        },
    ]

    /// Each listener that lacks a guard, with another listener that has it.
    private static func gaps(_ listeners: [ListenerConfig]) -> [(open: Int, guarded: Int, kind: Guard)] {
        guards.flatMap { kind in
            let guarded = listeners.indices.filter { kind.isSet(listeners[$0]) }.map { (listeners[$0].endpointID, $0) }
            let first = Dictionary(guarded) { first, _ in first }
            return listeners.indices.compactMap { index in
                kind.isSet(listeners[index]) ? nil : first[listeners[index].endpointID].map { (index, $0, kind) }
            }
        }
    }

    static func mistakes(_ listeners: [ListenerConfig]) -> [ToleratedError] {
        gaps(listeners).map { open, guarded, kind in
            ToleratedError(
                "listeners.\(open)",
                """
                listeners.\(open): serves "\(listeners[open].endpointID)" without the \(kind.keys) of listener \(guarded), so visitors can \
                get around that guard; set it on both, or give each its own endpoint_id
                """)
        }
    }

    /// The listeners with the missing guards. A TCP or TLS listener can't have them, and is left out.
    static func closed(_ listeners: [ListenerConfig]) -> [ListenerConfig] {
        var closed: [ListenerConfig?] = listeners
        for (open, guarded, kind) in gaps(listeners) {
            guard var listener = closed[open].take(), listener.protocol == .http else { continue }
            kind.copy(listeners[guarded], &listener)
            closed[open] = listener
        }
        return closed.compactMap(\.self)
    }
}
