// Lets an operator's reload or upgrade wait, without blocking the loop, while the node switches to the cluster's settings.

/// Runs work at once, or when it opens again.
final class ChangeGate {
    /// Nil while the gate is open.
    private var waiting: [() -> Void]?

    /// Further work runs at once. The node then takes its new files back, and writes them again later.
    private static let waitingMax = 64

    var isOpen: Bool { waiting == nil }

    func close() { waiting = waiting ?? [] }

    func open() {
        for work in waiting.take() ?? [] { work() }
    }

    func whenOpen(_ work: @escaping () -> Void) {
        guard let count = waiting?.count, count < Self.waitingMax else { return work() }
        waiting?.append(work)
    }
}
