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

    /// How many bytes the worker may receive before it must measure again. Its sockets and the other workers fill up meanwhile.
    var bytesUntilCensus: Int { max(1 << 20, (budget - own - others) / workers / 8) }

    private func bytes(at step: Step) -> Int { budget / 100 * step.rawValue }
}
