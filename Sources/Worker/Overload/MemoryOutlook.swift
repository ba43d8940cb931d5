// Decides how many requests an HTTP/2 connection may run, from the memory that is in use and reserved. Pure.

/// A worker's memory now, and when the responses to its running requests have arrived.
struct MemoryOutlook {
    /// One long download must not take a browser's only place.
    static let basePlaces = 2

    var level: MemoryLevel
    var reserved = 0
    var reservedByOthers = 0
    /// What this worker's streams buffer beyond the base places of their connections.
    var surplus = 0
    /// The part of `reserved` that held requests already occupy.
    var held = 0

    /// How many requests to one endpoint a connection may run. With nil, they start even if its socket is full.
    /// `buffersLittle`: the endpoint would be modest without its reservations.
    func places(expectsSmall: Bool, buffersLittle: Bool = false) -> Int? {
        // A burst gets no guaranteed share, which would come on top of what other workers have borrowed.
        guard expected.nodeHasReached(.wait) else { return nil }
        if isClosed { return 0 }
        // A page's scripts earn places that its photos then take. So those places must leave room for everybody's base places.
        if isInBurst || pessimistic.nodeHasReached(.cutStalled) { return Self.basePlaces }
        if buffersLittle { return nil }
        return expectsSmall && !hasFullSurplus ? Int.max : Self.basePlaces
    }

    /// Whether requests wait because of buffered bytes. Otherwise they wait only for their own connection, or for a slow service.
    var isShortage: Bool {
        if isClosed { return true }
        return level.hasReached(hasFullSurplus ? .wait : .cutStalled)
    }

    /// Whether another request can start without getting a moving transfer cut.
    var hasRoom: Bool { !pessimistic.nodeHasReached(.cut) }

    /// Reservations alone stop nobody, because a slow service may send only small responses.
    private var isClosed: Bool { level.adding(held).hasReached(.wait) && expected.hasReached(.refuseHolders) }
    /// A busy worker receives late, so the surplus alone would show a crowd's photos only when too many have started.
    private var isInBurst: Bool { (reserved + reservedByOthers) / level.workers >= surplusMax }
    private var surplusMax: Int { level.share(at: .wait) / 2 }
    private var hasFullSurplus: Bool { surplus >= surplusMax }

    private var expected: MemoryLevel { level.adding(reserved, others: reservedByOthers) }
    /// With its sockets and spare buffer space, a download can take twice its reservation.
    private var pessimistic: MemoryLevel { expected.adding(reserved, others: reservedByOthers) }
}
