// Finds the latest events that match a question, in files, in memory and in other nodes' answers. Pure.

import PikoDocuments

/// What one node asks the others.
struct EventQuestion: Document, Sendable {
    /// A subject or an owner. Empty for all.
    var subject = ""
    /// IDs from `first` up to, but without, `end`.
    var first = ""
    var end = "g"
    var limit = 100
    var showsChanges = false

    mutating func map(_ fields: inout Fields) {
        fields.map("subject", &subject)
        fields.map("first", &first)
        fields.map("end", &end)
        fields.map("limit", &limit)
        fields.map("changes", &showsChanges)
    }
}

/// Holds at most twice the limit.
struct EventSearch: Sendable {
    private var question: EventQuestion
    private var found: [String: [UInt8]] = [:]

    init(_ question: EventQuestion) {
        self.question = question
        self.question.limit = min(max(question.limit, 1), 2_000)
    }

    func needs(_ ids: ClosedRange<String>) -> Bool { ids.upperBound >= question.first && ids.lowerBound < question.end }

    mutating func scan(_ events: EventLines) {
        let name = Array(question.subject.utf8)
        let tenant = name + [UInt8(ascii: "/")]
        let audit = Array(EventShare.audit.utf8)
        for line in events.lines.reversed() {
            let isOfOwner = events.has(name, at: line.share) || events.has(tenant, at: line.share)
            guard name.isEmpty || isOfOwner || events.has(name, at: line.subject) else { continue }
            if !question.showsChanges, events.has(audit, at: line.share) { continue }
            let id = events.text(line.id)
            guard needs(id...id), found[id] == nil, events.isWhole(line) else { continue }
            found[id] = Array(events.stored(line))
            if found.count >= 2 * question.limit { keepLatest() }
        }
    }

    private mutating func keepLatest() {
        let first = found.keys.sorted(by: >)[question.limit - 1]
        question.first = first
        found = found.filter { $0.key >= first }
    }

    /// The latest first.
    var result: EventLines {
        var result = EventLines()
        for id in found.keys.sorted(by: >).prefix(question.limit) { result.bytes += found[id] ?? [] }
        return result
    }
}
