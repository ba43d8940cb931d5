// Decides which workers hear that an endpoint has changed, so that a change costs the same with any number of workers. Pure.
//
// A worker hears of the next change after each answer that it may cache, and of every change while it has a session of the endpoint.

import PikoBase
import PikoControl

/// The workers that depend on each route.
struct RouteWatchers {
    enum Change {
        /// A session came or went, at any node.
        case agents
        /// A worker got its first data connection, or lost its last.
        case dataPool

        init(_ kind: TunnelKind) { self = kind == .dataConnections ? .dataPool : .agents }
    }

    /// These workers must discard a route, because nobody would tell them of its next change.
    struct Eviction {
        let endpoint: String
        let workers: [UInt32]
    }

    private struct Watch {
        let lookup: String
        var workers: [UInt32]
    }

    private let lookupsMax: Int
    private var slots: [Watch?] = []
    private var freeSlots: [Int] = []
    private var slotOfLookup: [ExactName: Int] = [:]
    private var nextEvicted = 0
    private var searchCount = 0
    /// Workers from before an upgrade. Their lookups are unknown, so they hear of every endpoint.
    private var inherited: [UInt32] = []
    private(set) var evictionCount: UInt64 = 0

    init(lookupsMax: Int = 262_144) { self.lookupsMax = lookupsMax }

    /// How many pairs of a lookup and a worker are stored.
    var count: Int { slots.reduce(0) { $0 + ($1?.workers.count ?? 0) } }

    mutating func inherit(_ worker: UInt32) { inherited.append(worker) }

    mutating func workerEnded(_ worker: UInt32) { inherited.removeAll { $0 == worker } }

    /// The worker is about to get this answer. Unknown names are not cached, so they take no memory.
    mutating func note(_ answer: RouteAnswer, for worker: UInt32, isAlive: (UInt32) -> Bool) -> Eviction? {
        guard answer.isKnown else { return nil }
        if let slot = slotOfLookup[answer.lookup] {
            add(worker, to: slot, isAlive: isAlive)
            return nil
        }
        let eviction = slotOfLookup.count < lookupsMax ? nil : evict()
        let slot = freeSlots.popLast() ?? slots.count
        if slot == slots.count { slots.append(nil) }
        slots[slot] = Watch(lookup: answer.lookup, workers: [worker])
        slotOfLookup[answer.lookup] = slot
        if NameSearch.searched(answer.lookup) != nil { searchCount += 1 }
        return eviction
    }

    /// The workers to tell, some of which may have ended. `routes` already has the change.
    mutating func takeWorkers(for change: Change, of endpoint: String, in routes: RoutingTable) -> Set<UInt32> {
        let holders = routes.lookup(endpoint).entries.lazy.filter { $0.tunnels > 0 }
        // Routing prefers sessions, so data pools matter only when the last session has gone.
        if change == .dataPool, !holders.isEmpty { return [] }
        var workers = Set(inherited)
        for holder in holders { workers.insert(holder.worker) }
        workers.formUnion(remove(endpoint))
        if searchCount > 0 {
            for search in NameSearch.questions(about: endpoint) { workers.formUnion(remove(search)) }
        }
        return workers
    }

    private mutating func add(_ worker: UInt32, to slot: Int, isAlive: (UInt32) -> Bool) {
        guard var watch = slots[slot].take() else { return }
        if !watch.workers.contains(worker) {
            // Ended workers are dropped whenever the list has doubled. A worker's end then needs no pass over all routes.
            if watch.workers.count.nonzeroBitCount == 1 { watch.workers.removeAll { !isAlive($0) } }
            watch.workers.append(worker)
        }
        slots[slot] = watch
    }

    private mutating func remove(_ lookup: String) -> [UInt32] {
        guard let slot = slotOfLookup.removeValue(forKey: ExactName(lookup)) else { return [] }
        if NameSearch.searched(lookup) != nil { searchCount -= 1 }
        freeSlots.append(slot)
        return slots[slot].take()?.workers ?? []
    }

    /// Every slot is in use, and they give way in turn.
    private mutating func evict() -> Eviction? {
        guard let lookup = slots[nextEvicted]?.lookup else { return nil }
        nextEvicted = (nextEvicted + 1) % slots.count
        evictionCount += 1
        // A change of the searched name also discards the search.
        return Eviction(endpoint: NameSearch.searched(lookup) ?? lookup, workers: remove(lookup))
    }
}
