// Finds the latest or oldest lines that match a question, in files, in memory and in other nodes' answers. Pure.

import PikoDocuments
import PikoHelperJobs

/// What one node asks the others.
struct EventQuestion: Document, Sendable {
    /// A subject or an owner. Empty for all.
    var subject = ""
    /// IDs from `first` up to, but without, `end`.
    var first = ""
    var end = "g"
    var limit = 100
    var showsChanges = false
    /// The device or endpoint that the subject is an alias of.
    var realName: String?
    var isOldestFirst = false
    /// Asks for the open visits, and not for the stored ones.
    var isOpen = false

    /// Sorts after the ID, and before all later ones.
    static func successor(of id: String) -> String { id + "0" }

    mutating func map(_ fields: inout Fields) {
        fields.map("subject", &subject)
        fields.map("first", &first)
        fields.map("end", &end)
        fields.map("limit", &limit)
        fields.map("changes", &showsChanges)
        fields.optional("real_name", &realName)
        fields.map("oldest_first", &isOldestFirst)
        fields.map("open", &isOpen)
    }
}

/// Holds at most twice the limit.
struct EventSearch: Sendable {
    private var question: EventQuestion
    private let filter: SubjectFilter
    private var found: [String: [UInt8]] = [:]

    init(_ question: EventQuestion) {
        self.question = question
        filter = SubjectFilter(question)
        self.question.limit = min(max(question.limit, 1), 2_000)
    }

    var isOldestFirst: Bool { question.isOldestFirst }

    func needs(_ time: UnixTime) -> Bool { needs(EventDocument.firstID(at: time)...EventDocument.firstID(at: time + .milliseconds(1))) }

    func needs(_ ids: ClosedRange<String>) -> Bool { ids.upperBound >= question.first && ids.lowerBound < question.end }

    mutating func scan(_ events: EventLines) {
        let audit = Array(EventShare.audit.utf8)
        for line in events.lines.reversed() {
            guard filter.matches(share: line.share, subject: line.subject, in: events) else { continue }
            if !question.showsChanges, events.has(audit, at: line.share) { continue }
            let id = events.text(line.id)
            guard needs(id...id), found[id] == nil, events.isWhole(line) else { continue }
            found[id] = Array(events.stored(line))
            if found.count >= 2 * question.limit { narrow() }
        }
    }

    private var wantedIDs: ArraySlice<String> { found.keys.sorted { isOldestFirst ? $0 < $1 : $0 > $1 }.prefix(question.limit) }

    private mutating func narrow() {
        guard let last = wantedIDs.last else { return }
        if isOldestFirst { question.end = EventQuestion.successor(of: last) } else { question.first = last }
        found = found.filter { needs($0.key...$0.key) }
    }

    /// In the order of the question.
    var result: EventLines {
        var result = EventLines()
        for id in wantedIDs { result.bytes += found[id] ?? [] }
        return result
    }
}
