// Whom a change lets in, and whom it shuts out.

package import PikoServerSettings

extension AccessEffect: FieldWord {}

/// The endpoints of one owner that a change affects in one way.
package struct AffectedOwner: Document {
    package var owner = OwnerFields()
    package var endpoints = 0
    package var examples: [String] = []
    package var address = ""

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        owner.map(&fields)
        fields.map("endpoints", &endpoints)
        fields.map("examples", &examples, "The first few of those endpoints.")
        fields.map("address", &address, "An address of the first example whose access has changed.")
    }

    fileprivate func text(withAddress: Bool) -> String {
        let example = (examples.first ?? "") + (withAddress ? ", by \(address)" : "")
        return endpoints == 1 ? example : "\(endpoints) endpoints, such as \(example)"
    }
}

/// All endpoints that a change affects in one way.
package struct AccessChange: Document {
    package var effect = AccessEffect.widened
    package var heading = ""
    package var endpoints = 0
    package var ownerCount = 0
    package var owners: [AffectedOwner] = []

    package init() {}

    package init(_ effect: AccessEffect) {
        self.effect = effect
        heading =
            switch effect {
            case .opened: "Now public"
            case .widened: "Now admit more visitors"
            case .needsToken: "Now need a token"
            case .needsLogin: "Now need a login"
            case .narrowed: "Now admit fewer visitors"
            case .lostWay: "Lose an address"
            case .closed: "Now admit nobody"
            }
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("effect", &effect)
        fields.map("heading", &heading, "The effect in words.")
        fields.map("endpoints", &endpoints, "Of all owners.")
        fields.map("owner_count", &ownerCount)
        fields.map("owners", &owners, "A few of each kind, those with the most endpoints first.")
    }

    fileprivate var lines: [String] {
        let width = owners.map(\.owner.text.count).max() ?? 0
        let showsAddress = [.opened, .widened, .lostWay].contains(effect)
        var rows = owners.map { affected -> String in
            let name = affected.owner.text
            return name + String(repeating: " ", count: width - name.count + 3) + affected.text(withAddress: showsAddress)
        }
        if ownerCount > owners.count { rows.append("and more: \(endpoints) endpoints of \(ownerCount) owners in all") }
        return ["\(heading):"] + rows.map { "  " + $0 }
    }
}

/// A way in that a new guard does not cover.
package struct OpenWay: Document {
    package var endpoint = ""
    package var address = ""

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("endpoint", &endpoint)
        fields.map("address", &address)
    }
}

/// What a change does to the cluster's connected endpoints.
package struct AccessReport: Document {
    package var changes: [AccessChange] = []
    package var stillOpen: [OpenWay] = []
    package var stillOpenCount = 0
    package var notes: [String] = []
    package var unchecked = 0
    package var unreachable: [String] = []

    package init() {}

    package var isEmpty: Bool { changes.isEmpty && stillOpen.isEmpty && notes.isEmpty && unchecked == 0 && unreachable.isEmpty }

    package mutating func map(_ fields: inout Fields) {
        fields.map("changes", &changes, "An endpoint can be in several.")
        fields.map("still_open", &stillOpen, "The first few addresses that stay public, although their endpoint gets a guard.")
        fields.map("still_open_count", &stillOpenCount)
        fields.map("notes", &notes, "The first few stand-ins that a route leaves out, or whose own addresses lack its guards.")
        fields.map("unchecked", &unchecked, "The endpoints for which the report had no time.")
        fields.map("unreachable", &unreachable, "The nodes whose endpoints may be missing.")
    }

    /// For people.
    package var lines: [String] {
        if isEmpty { return ["No connected endpoint gains or loses visitors."] }
        var lines = changes.flatMap(\.lines)
        if !stillOpen.isEmpty { lines += ["Still public:"] + stillOpen.map { "  \($0.endpoint), by \($0.address)" } }
        if stillOpenCount > stillOpen.count { lines.append("  and more: \(stillOpenCount) addresses in all") }
        lines += notes
        if unchecked > 0 { lines.append("There was no time to check \(unchecked) endpoints; check those that matter with piko explain.") }
        return lines + unreachable.map { "Node \($0) does not answer, so its endpoints may not be counted." }
    }
}
