// Counts the effects of a change by owner, and keeps a few examples. Pure.

import PikoDocuments
import PikoServerSettings

struct AccessTally {
    private var counts: [AccessEffect: [OwnerName: AffectedOwner]] = [:]
    private(set) var stillOpen: [OpenWay] = []
    private(set) var stillOpenCount = 0

    private static let examplesMax = 8
    /// For each kind of owner, so that many users hide no tenant.
    private static let ownersMax = 8

    mutating func count(_ endpoint: String, of owner: OwnerName, _ effects: [AccessEffect: EndpointAddress]) {
        for (effect, address) in effects {
            var affected = counts[effect]?[owner] ?? AffectedOwner()
            affected.owner = OwnerFields(of: owner)
            affected.endpoints += 1
            affected.examples = Array((affected.examples + [endpoint]).sorted().prefix(Self.examplesMax))
            if affected.examples.first == endpoint { affected.address = address.text }
            counts[effect, default: [:]][owner] = affected
        }
    }

    /// For an endpoint that gets a guard.
    mutating func countEntriesLeftOpen(to endpoint: String, before: [EntryPoint], after: [EntryPoint]) {
        for entry in after where entry.closure == nil && entry.guards.barriers.isEmpty && before.contains(entry) {
            var open = OpenWay()
            open.endpoint = endpoint
            open.address = entry.address.text
            stillOpenCount += 1
            stillOpen = Array((stillOpen + [open]).sorted { $0.endpoint < $1.endpoint }.prefix(Self.examplesMax))
        }
    }

    var changes: [AccessChange] {
        AccessEffect.allCases.compactMap { effect in
            guard let owners = counts[effect]?.values else { return nil }
            var change = AccessChange(effect)
            change.endpoints = owners.reduce(0) { $0 + $1.endpoints }
            change.ownerCount = owners.count
            change.owners = OwnerFields.Kind.allCases.flatMap { kind in Self.largest(owners.lazy.filter { $0.owner.kind == kind }) }
            return change
        }
    }

    /// Sorting thousands of owners would hold up the supervisor.
    private static func largest(_ owners: some Sequence<AffectedOwner>) -> [AffectedOwner] {
        var kept: [AffectedOwner] = []
        for owner in owners {
            let place = kept.lastIndex { precedes($0, owner) }.map { $0 + 1 } ?? 0
            if place < ownersMax { kept.insert(owner, at: place) }
            if kept.count > ownersMax { kept.removeLast() }
        }
        return kept
    }

    private static func precedes(_ one: AffectedOwner, _ other: AffectedOwner) -> Bool {
        if one.endpoints != other.endpoints { return one.endpoints > other.endpoints }
        return one.owner.name ?? "" < other.owner.name ?? ""
    }
}
