// Fetches the visits and changes that this node has missed, so that they outlast the nodes that recorded them.
//
// Whenever another node appears, this one reads its lines since `fetchedUntil`, the oldest first, and stores those that it lacks.

import PikoBase
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoReactor
import PikoRecords
import PikoTelemetry

/// Reads one page at a time, so it never outruns the disk.
final class HistoryFetcher {
    /// A store, the call that searches it, and the subject of the wanted lines.
    struct Source {
        let store: EventStore
        let service: String
        var subject = ""
    }

    private struct Task {
        let node: String
        let source: Source
        var question: EventQuestion
    }

    /// This node has the other nodes' history up to this time.
    var fetchedUntil = UnixTime.zero
    private let parts: any FeatureParts
    private let sources: [Source]
    private var known: Set<String> = []
    private var tasks: [Task] = []
    private var isBusy = false
    /// The nodes that have sent lines which this one lacked, and may have more.
    private var unfinished: Set<String> = []
    /// The last of those, if it has left and no other node could take its place.
    private var lostSource: (node: String, time: UnixTime)?
    private var lastReview: Instant?

    /// Covers the time until a lost node is noticed, the delay of a visit's end, and clocks that differ.
    private static let overlap = Duration.seconds(300)
    private static let standstill = Duration.seconds(10)
    private static let lossMemory = Duration.hours(1)
    private static let pageLines = 2_000
    /// Half of what a store holds in memory.
    private static let pageBytes = 512 << 10

    init(_ parts: any FeatureParts, sources: [Source]) {
        self.parts = parts
        self.sources = sources
    }

    /// Call it when the peers change, and every few seconds.
    func review(at now: UnixTime) {
        // The others may have given up on a node that stood still.
        if let lastReview, parts.loop.now - lastReview > Self.standstill { known = [] }
        lastReview = parts.loop.now

        let current = Set(parts.records.peers)
        let joined = current.subtracting(exchange(&known, with: current))
        tasks.removeAll { !current.contains($0.node) || joined.contains($0.node) }
        if current.isEmpty, let node = unfinished.first { lostSource = (node, now) }
        unfinished.formIntersection(current)
        let first = EventDocument.firstID(at: max(fetchedUntil - Self.overlap, now - EventArchive.keptTime))
        for node in joined {
            for source in sources {
                var question = EventQuestion(subject: source.subject, first: first, limit: Self.pageLines, showsChanges: true)
                question.isOldestFirst = true
                tasks.append(Task(node: node, source: source, question: question))
            }
        }
        let isComplete = !current.isEmpty && parts.records.roster.ids(.unreachable).isEmpty
        if isComplete, tasks.isEmpty, !isBusy { fetchedUntil = now }
        fetchNext()
    }

    func problems(at now: UnixTime) -> [Problem] {
        guard let (node, time) = lostSource, now - time < Self.lossMemory else { return [] }
        let text = "node \(node) left before this node had fetched its visits and changes; start it again until this problem is gone"
        return [Problem(.events, .warning, since: UInt64(time.seconds), VisibleText.escaping(text))]
    }

    private func fetchNext() {
        guard !isBusy, !tasks.isEmpty else { return }
        let task = tasks.removeFirst()
        isBusy = true
        parts.calls.call(task.node, task.source.service, task.question.json.documentBytes, timeout: .seconds(30)) { [self] result in
            switch result {
            case .success(let answer) where !answer.isEmpty: compare(EventLines(bytes: answer), task)
            case .failure(.tooOld): proceed(with: nil)
            default: postpone(task)
            }
        }
    }

    private func compare(_ answer: EventLines, _ task: Task) {
        var search = EventSearch(task.question)
        search.scan(answer)
        let theirs = search.result
        guard let last = theirs.lines.last(where: { $0.whole.lowerBound < Self.pageBytes }) else { return finish(task) }
        var question = task.question
        question.end = EventQuestion.successor(of: theirs.text(last.id))
        let isAsked = task.source.store.find(question) { [self, question] own in
            let ownIDs = own.lines.map { own.text($0.id) }
            // A full page says nothing about the lines behind it.
            let end = ownIDs.count < question.limit ? question.end : EventQuestion.successor(of: ownIDs[ownIDs.count - 1])
            let present = Set(ownIDs)
            let missing = theirs.filter { theirs.text($0.id) < end && !present.contains(theirs.text($0.id)) }
            task.source.store.append(missing.bytes)
            if !missing.bytes.isEmpty { unfinished.insert(task.node) }
            var rest = task
            rest.question.first = end
            proceed(with: rest)
        }
        if !isAsked { postpone(task) }
    }

    private func finish(_ task: Task) {
        if !tasks.contains(where: { $0.node == task.node }) {
            unfinished.remove(task.node)
            if lostSource?.node == task.node { lostSource = nil }
        }
        proceed(with: nil)
    }

    private func proceed(with rest: Task?) {
        isBusy = false
        if let rest, known.contains(rest.node) { tasks.insert(rest, at: 0) }
        fetchNext()
    }

    /// The next review goes on.
    private func postpone(_ task: Task) {
        isBusy = false
        tasks.append(task)
    }
}
