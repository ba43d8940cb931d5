// Answers a request for a page of events or visits: finds the meaning of its name, asks all nodes, and merges their lines.

import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoRecords

/// One request, from its first question to its answer.
final class HistoryQuery {
    struct Result {
        /// The latest first.
        var lines = EventLines()
        var next: String?
        var missingNodes: [String] = []
        /// The first line of each node's answer.
        var heads: [[UInt8]] = []
        /// Nil without a name.
        var searched: HistorySubject?
    }

    private struct Found {
        let id: String
        let line: ArraySlice<UInt8>
    }

    private let request: HistoryRequest
    private let parts: any FeatureParts
    private let meaning: SubjectResolver.Meaning
    private let refuse: (Refusal) -> Void
    private var result = Result()

    static func run<Answer>(
        _ request: HistoryRequest, _ resolver: SubjectResolver, for call: Call<NoInput, Answer>, page: @escaping (Result) -> Answer
    ) {
        resolver.resolve(request.name, isLiteral: request.isLiteral) { outcome in
            switch outcome {
            case .success(let meaning): HistoryQuery(request, resolver.parts, meaning, refuse: call.refuse).start { call.reply(page($0)) }
            case .failure(let refusal): call.refuse(refusal)
            }
        }
    }

    private init(
        _ request: HistoryRequest, _ parts: any FeatureParts, _ meaning: SubjectResolver.Meaning, refuse: @escaping (Refusal) -> Void
    ) {
        self.request = request
        self.parts = parts
        self.meaning = meaning
        self.refuse = refuse
    }

    private var service: String { request.lines == .events ? EventOperations.service : VisitOperations.service }

    private func start(_ done: @escaping (Result) -> Void) {
        let stored = request.stored(meaning)
        let finish = { [self] (found: [Found]) in
            merge(found, limit: stored.limit)
            describeSubject { done(self.result) }
        }
        if request.lines == .events { return ask(service, stored) { answers in finish(answers.flatMap { Self.matching($0, stored) }) } }
        // In this order, a visit that ends in between is found twice and not missed.
        let open = request.open(meaning)
        ask(service, open) { [self] answers in
            let unended = answers.flatMap { Self.matching(Self.overlapping($0, open), open) }
            guard request.lines == .visits else { return finish(unended) }
            ask(service, stored) { answers in finish(unended + answers.flatMap { Self.matching($0, stored) }) }
        }
    }

    // MARK: Asking

    /// A node's empty answer means that it is busy.
    private func ask(_ service: String, _ question: EventQuestion, done: @escaping ([EventLines]) -> Void) {
        let bytes = question.json.documentBytes
        let nodes = [parts.records.nodeID] + parts.records.roster.live.map(\.id)
        Gathering.ask(nodes, { parts.calls.call($0, service, bytes, timeout: .seconds(5), done: $1) }) {
            [self] (gathering: Gathering<[UInt8]>) in
            let answers = gathering.answers.filter { !$0.value.isEmpty }
            if answers.isEmpty { return refuse(Refusal(.busy, "too many questions about events at once; try again")) }
            let missing = Set(nodes + parts.records.roster.others.map(\.id)).subtracting(answers.keys)
            result.missingNodes = missing.union(result.missingNodes).sorted()
            let heads = answers.values.map { Array($0.prefix { $0 != CheckedLine.newline }) }
            if result.heads.isEmpty { result.heads = heads }
            done(zip(answers.values, heads).map { EventLines(bytes: Array($0.dropFirst($1.count + 1))) })
        }
    }

    private func exists(_ question: EventQuestion, in services: [String], done: @escaping (Bool) -> Void) {
        guard let service = services.first else { return done(false) }
        ask(service, question) { [self] answers in
            if answers.contains(where: { !Self.matching($0, question).isEmpty }) { return done(true) }
            exists(question, in: Array(services.dropFirst()), done: done)
        }
    }

    /// Tells a mistyped name from a quiet one, and looks for a former owner's lines.
    private func describeSubject(then done: @escaping () -> Void) {
        if request.name.isEmpty { return done() }
        result.searched = meaning.subject
        result.searched?.ownedSince = request.ownedSince(meaning).map { DateTime($0) }
        result.searched?.isBeforeOwner = request.isBeforeOwner(meaning)
        let mayBeUnknown = request.isFirstPage && !meaning.subject.isKnown && result.lines.bytes.isEmpty
        // Only admins may learn the names of visitors.
        let stores = [EventOperations.service] + (request.isAdmin ? [VisitOperations.service] : [])
        exists(request.anyLine(meaning), in: mayBeUnknown ? stores : []) { [self] hasLine in
            result.searched?.isKnown = hasLine || !mayBeUnknown
            guard request.isFirstPage, let earlier = request.earlierLine(meaning) else { return done() }
            exists(earlier, in: [service]) { [self] hasEarlier in
                result.searched?.hasEarlier = hasEarlier
                done()
            }
        }
    }

    // MARK: Merging

    /// A node ignores the parts of a question that its version does not know, so each answer is filtered again.
    private static func matching(_ lines: EventLines, _ question: EventQuestion) -> [Found] {
        let search = EventSearch(question)
        return lines.lines.compactMap { line in search.id(ifMatching: line, in: lines).map { Found(id: $0, line: lines.stored(line)) } }
    }

    /// The same for the time of an open visit's last use. Its length is rounded.
    private static func overlapping(_ lines: EventLines, _ question: EventQuestion) -> EventLines {
        lines.filter { line in
            guard let start = lines.milliseconds(line), let seconds = lines.json(line)?.number("seconds") else { return false }
            return start + UInt64(seconds) * 1_000 + 500 >= question.usedSince
        }
    }

    /// Each node's lines are in order, which makes the sort cheap. Of two lines with the same ID, the first counts.
    private func merge(_ found: [Found], limit: Int) {
        var last: String?
        var count = 0
        for one in found.sorted(by: { $0.id > $1.id }) where one.id != last {
            count += 1
            if count == limit {
                result.next = last
                return
            }
            result.lines.bytes += one.line
            last = one.id
        }
    }
}
