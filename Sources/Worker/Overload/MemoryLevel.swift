// How full the node's budget for waiting transfers is, as one worker sees it. Pure.
//
// Each worker has an equal share, may use what others leave, and acts only above its share.

/// Sizes are in bytes.
struct MemoryLevel {
    /// What a worker does as the budget fills. The raw value is the percentage at which it starts.
    enum Step: Int {
        /// At heavy endpoints, windows stop growing, and an HTTP/2 connection runs only a few downloads at once.
        case wait = 25
        /// The stalled transfers of the heaviest endpoints are cut. No window grows.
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

    enum Growth { case everybody, modestEndpoints, nobody }

    var budget: Int
    var workers = 1
    var own = 0
    var others = 0

    /// This worker's guaranteed share, up to that step.
    func share(at step: Step) -> Int { bytes(at: step) / workers }

    /// What this worker must free to get below that step.
    func excess(over step: Step) -> Int { own - max(share(at: step), bytes(at: step) - others) }

    func hasReached(_ step: Step) -> Bool { excess(over: step) > 0 }

    /// Whether all workers together have reached the step. This one may still be within its share.
    func nodeHasReached(_ step: Step) -> Bool { own + others > bytes(at: step) }

    /// The level with more bytes in use.
    func adding(_ bytes: Int, others bytesOfOthers: Int = 0) -> MemoryLevel {
        MemoryLevel(budget: budget, workers: workers, own: own + bytes, others: others + bytesOfOthers)
    }

    /// Whether one of so many endpoints has so little that its visitors need not wait for others.
    func isModest(_ bytes: Int, among endpoints: Int) -> Bool { bytes < share(at: .wait) / max(1, endpoints) / 2 }

    /// Whose receive windows may grow. Unless everybody's may, idle streams are freed too; each refused request leaves one.
    func growth(withHeldRequests bytes: Int) -> Growth {
        if adding(bytes).hasReached(.cutStalled) { return .nobody }
        return adding(bytes).hasReached(.wait) ? .modestEndpoints : .everybody
    }

    /// Whether another request may wait for a place. Those that wait must leave room for the downloads ahead of them.
    func hasRoom(besideHeldRequests bytes: Int) -> Bool {
        bytes < share(at: .wait) || bytes + excess(over: .cutStalled) <= 0
    }

    /// How many bytes the worker may receive before it must measure again. Its sockets and the other workers fill up meanwhile.
    var bytesUntilCensus: Int { max(1 << 20, (budget - own - others) / workers / 8) }

    private func bytes(at step: Step) -> Int { budget / 100 * step.rawValue }
}
