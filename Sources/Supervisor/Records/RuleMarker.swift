// Decides whether a node has lost its access rules. See docs/dev/records.md. Pure.
//
// Damaged records can't tell that they had rules, so an empty file beside them does: the marker.

/// What a node knows of its marker.
struct RuleMarker {
    enum Presence: Sendable {
        case present, absent
        /// The folder can't be searched.
        case unknown
    }

    /// The state of the file of records.
    enum Copy {
        case unchanged, whole, missing
        /// It is damaged or unreadable, or it has replaced such a file.
        case incomplete
    }

    private(set) var areRulesLost = false
    /// Nil until the node has looked.
    private var presence: Presence?

    func needsWrite(hasRules: Bool) -> Bool { presence != .present && (hasRules || areRulesLost) }

    mutating func written() { presence = .present }

    /// A loss stays, because an empty folder has no rules either.
    mutating func folderChanged() { if presence != nil { presence = .absent } }

    mutating func peerSuppliedRules() { areRulesLost = false }

    mutating func observe(_ found: Presence, beside copy: Copy) {
        switch (presence, found) {
        case (nil, .present), (nil, .unknown), (.absent, .present):
            if copy != .unchanged { areRulesLost = true }
        case (.present, .absent):
            // The operator accepts a loss by removing the marker. If the records have gone too, so has the volume.
            if copy != .missing { areRulesLost = false }
        case (.unknown, .absent):
            areRulesLost = false
        default:
            // A running node has its rules in memory, whatever happens to the file.
            break
        }
        if copy == .whole { areRulesLost = false }
        if found != .unknown || presence == nil { presence = found }
    }
}
