// How full the node's budget for waiting transfers is, as one worker sees it. Pure.
//
// Each worker has an equal share, may use what others leave, and acts only above its share.

/// Sizes are in bytes.
struct MemoryLevel {
    /// What a worker does as the budget fills. The raw value is the percentage at which it starts.
    enum Step: Int {
        /// Windows stop growing, and an HTTP/2 connection runs only a few downloads at once.
        case wait = 25
        /// The stalled transfers of the heaviest endpoints are cut.
        case cutStalled = 70
        /// Those endpoints refuse visitors who already hold memory.
        case refuseHolders = 80
        /// They refuse every visitor.
        case refuse = 90
        /// Moving transfers are cut too.
        case cut = 100
        /// Cutting has not helped, so every endpoint refuses.
        case refuseAll = 110
    }

    var budget: Int
    var workers = 1
    var own = 0
    var others = 0

    /// This worker's guaranteed share, up to that step.
    func share(at step: Step) -> Int { bytes(at: step) / workers }

    /// What this worker must free to get below that step.
    func excess(over step: Step) -> Int { own - max(share(at: step), bytes(at: step) - others) }

    func hasReached(_ step: Step) -> Bool { excess(over: step) > 0 }

    /// How many downloads of one endpoint an HTTP/2 connection may run. Nil sets no limit. `expected`: the level with all reservations.
    func places(expecting expected: MemoryLevel) -> Int? {
        guard expected.hasReached(.wait) else { return nil }
        // Reservations alone stop nobody, because a slow service may send only small responses.
        if hasReached(.wait), expected.hasReached(.refuseHolders) { return 0 }
        // One paused video must not take a browser's only place.
        return 2
    }

    /// Whether windows stop growing, and idle streams and spare buffers are freed. Each refused request leaves an idle stream.
    func isShort(withHeldRequests bytes: Int) -> Bool { bytes + excess(over: .wait) > 0 }

    /// Whether another request may wait for a place. Those that wait must leave room for the downloads ahead of them.
    func hasRoom(besideHeldRequests bytes: Int) -> Bool {
        bytes < share(at: .wait) || bytes + excess(over: .cutStalled) <= 0
    }

    /// How many bytes the worker may receive before it must measure again. Its sockets and the other workers fill up meanwhile.
    var bytesUntilCensus: Int { max(1 << 20, (budget - own - others) / workers / 8) }

    private func bytes(at step: Step) -> Int { budget / 100 * step.rawValue }
}
