// Who gets what this worker gives away once a newer generation serves.

/// The workers that follow this one.
final class WorkerHandover {
    private let siblings: SiblingTable
    /// This worker's generation.
    var generation: UInt32
    /// Whether a newer generation serves.
    private(set) var isRetiring = false
    private var turn = 0

    init(_ siblings: SiblingTable, generation: UInt32) {
        self.siblings = siblings
        self.generation = generation
    }

    func begin() { isRetiring = true }

    /// The worker that gets the next thing: each of the newest generation in turn. nil: there is none, or this one goes on.
    func next() -> UInt32? {
        guard isRetiring else { return nil }
        let successors = siblings.successors(of: generation)
        guard !successors.isEmpty else { return nil }
        turn &+= 1
        return successors[turn % successors.count]
    }
}
