// Finds the nodes that keep becoming unreachable. Each single loss may be too short for a problem of its own. Pure.

import PikoDocuments
import PikoHelperJobs
import PikoTelemetry

struct FlapWatch {
    private struct Losses {
        let first: UnixTime
        var last: UnixTime
        var count = 0
    }

    private var unreachable: Set<String> = []
    /// Gossip limits the number of nodes.
    private var losses: [String: Losses] = [:]

    private static let lossesMin = 3
    /// A path is stable again after this time without a new loss.
    private static let calmTime = Duration.seconds(60)

    /// Call it whenever a node's state changes.
    mutating func note(unreachable current: Set<String>, at now: UnixTime) {
        losses = losses.filter { now - $0.value.last < Self.calmTime }
        for node in current.subtracting(unreachable) {
            var known = losses[node] ?? Losses(first: now, last: now)
            known.last = now
            known.count += 1
            losses[node] = known
        }
        unreachable = current
    }

    /// `reporter`: this node's ID.
    func problems(reporter: String, at now: UnixTime) -> [Problem] {
        losses.compactMap { node, known in
            guard known.count >= Self.lossesMin, now - known.last < Self.calmTime else { return nil }
            let text = """
                the path from node \(reporter) to node \(node) is flapping (lost \(known.count) times); \
                check the network between them; \(PathAdvice.redundancy)
                """
            return Problem(.nodeUnreachable, .critical, of: .node(node), since: UInt64(clamping: known.first.seconds), text)
        }
    }
}
