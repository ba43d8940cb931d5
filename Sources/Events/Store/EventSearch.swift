// Finds the latest or oldest lines that match a question, in files, in memory and in other nodes' answers. Pure.

import PikoDocuments
import PikoHelperJobs
import PikoJSON

/// What one node asks the others.
struct EventQuestion: Document, Sendable {
    /// A subject or an owner. Empty for all.
    var subject = ""
    /// IDs from `first` up to, but without, `end`.
    var first = ""
    var end = "g"
    var limit = 100
    var showsChanges = false
    var hidesRefusals = false
    /// The device or endpoint that the subject is an alias of.
    var realName: String?
    var isOldestFirst = false
    /// Asks for the open visits, and not for the stored ones.
    var isOpen = false
    /// With `isOpen`: asks for all visits without an end line, including refusals and those that are idle.
    var includesIdle = false
    /// With `isOpen`: leaves out the visits whose last use was earlier. In milliseconds since 1970.
    var usedSince: UInt64 = 0
    /// Leaves out the visits that started at this time or later, in the same unit. Their end lines may be later than that.
    var startedBefore: UInt64?
    /// What the subject stands for. Without them, it is plain text.
    var terms: SubjectTerms?

    /// Sorts after the ID, and before all later ones.
    static func successor(of id: String) -> String { id + "0" }

    mutating func map(_ fields: inout Fields) {
        fields.map("subject", &subject)
        fields.map("first", &first)
        fields.map("end", &end)
        fields.map("limit", &limit)
        fields.map("changes", &showsChanges)
        fields.map("no_refusals", &hidesRefusals)
        fields.optional("real_name", &realName)
        fields.map("oldest_first", &isOldestFirst)
        fields.map("open", &isOpen)
        fields.map("idle", &includesIdle)
        fields.map("used_since", &usedSince)
        fields.optional("started_before", &startedBefore)
        fields.optional("terms", &terms)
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
        for line in events.lines.reversed() {
            guard let id = id(ifMatching: line, in: events), found[id] == nil, events.isWhole(line) else { continue }
            found[id] = Array(events.stored(line))
            if found.count >= 2 * question.limit { narrow() }
        }
        // This spares an archive the files that can no longer add anything.
        if found.count > question.limit { narrow() }
    }

    /// Judges one line, without its checksum.
    func id(ifMatching line: EventLines.Line, in events: EventLines) -> String? {
        guard filter.matches(share: line.share, subject: line.subject, in: events) else { return nil }
        let id = events.text(line.id)
        return id >= question.first && id < question.end && isWanted(line, in: events) ? id : nil
    }

    private func isWanted(_ line: EventLines.Line, in events: EventLines) -> Bool {
        if question.hidesRefusals, events.bytes[line.share].starts(with: EventShare.refusal) { return false }
        if !question.showsChanges, events.json(line)?.text("event") == EventDocument.Kind.changed.rawValue { return false }
        guard let limit = question.startedBefore, let time = events.milliseconds(line), time >= limit else { return true }
        // A visit's length is rounded, so it may have started half a second earlier.
        guard let json = events.json(line), json.text("event") == VisitDocument.Kind.disconnected.rawValue else { return false }
        return time - limit < UInt64(json.number("seconds")) * 1_000 + 500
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
