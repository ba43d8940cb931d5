// The parameters of a request for a page of events or visits, and the questions that follow from them. Pure.

import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs

struct HistoryRequest {
    enum Lines: Equatable {
        case events
        /// Stored lines, and the visits that have no end line yet.
        case visits
        /// Who is connected now.
        case openVisits
        /// All visits without an end line.
        case unendedVisits
    }

    let lines: Lines
    let name: String
    let isLiteral: Bool
    let isAdmin: Bool
    private let showsRefusals: Bool
    private let limit: Int
    private let after: String?
    private let since: UnixTime
    private let until: UnixTime?
    private let now: UnixTime

    /// Workers report a running visit every five seconds, so one with a report this recent may be in use now.
    private static let reportDelay = Duration.seconds(8)

    static func parameters(subject help: String) -> [Parameter] {
        let filters = [
            Parameter("subject", String.self, help),
            Parameter("literal", Bool.self, "Take subject as plain text, even if a tenant, user or device has that name."),
            Parameter("since", DateTime.self, "The start of the period. A date alone means its start in UTC."),
            Parameter("until", DateTime.self, "The end of the period, which is not part of it."),
        ]
        return ListQuery.parameters().filter { $0.field.name != "search" } + filters
    }

    static func flag(_ name: String, in query: [String: String]) throws(Refusal) -> Bool {
        guard let flag = Bool(query[name] ?? "false") else { throw Refusal(field: name, "must be true or false") }
        return flag
    }

    /// `others`: the further parameters that the caller reads.
    init<Answer>(_ call: Call<NoInput, Answer>, for lines: Lines, others: [String] = []) throws(Refusal) {
        let query = try ListQuery(call.query, others: ["subject", "literal", "since", "until"] + others)
        guard query.search.isEmpty else { throw Refusal(field: "search", "events have no search; use subject") }
        let start = try Self.time("since", in: call.query)
        let end = try Self.time("until", in: call.query)
        if let start, let end, end <= start { throw Refusal(field: "until", "must be later than since") }
        self.lines = lines
        name = call.query["subject"] ?? ""
        isLiteral = try Self.flag("literal", in: call.query)
        showsRefusals = try Self.flag("refused", in: call.query)
        isAdmin = call.caller.role >= .admin
        limit = query.limit
        after = call.query["after"].flatMap { $0.isEmpty ? nil : $0 }
        since = max(start ?? .zero, call.now - EventArchive.keptTime)
        until = end
        now = call.now
    }

    private static func time(_ name: String, in query: [String: String]) throws(Refusal) -> UnixTime? {
        guard let text = query[name] else { return nil }
        guard let time = DateTime(dateOrTime: text) else { throw Refusal(field: name, "must be a date, or a time as in RFC 3339") }
        return time.time
    }

    var isFirstPage: Bool { after == nil }

    /// When the present owner's part of the period starts. Nil if the whole period is that owner's, or is before its time.
    func ownedSince(_ meaning: SubjectResolver.Meaning) -> UnixTime? {
        guard let created = meaning.created, created > since, !isBeforeOwner(meaning) else { return nil }
        return created
    }

    /// Whether the period ends before the name's present owner was created.
    func isBeforeOwner(_ meaning: SubjectResolver.Meaning) -> Bool {
        guard let created = meaning.created, let until else { return false }
        return until <= created
    }

    /// Asks for one line more than the page has, to learn whether another page follows.
    func stored(_ meaning: SubjectResolver.Meaning) -> EventQuestion {
        var question = anyLine(meaning)
        question.hidesRefusals = !showsRefusals
        question.limit = limit + 1
        question.first = EventDocument.firstID(at: ownedSince(meaning) ?? since)
        if let after { question.end = after }
        guard let until else { return question }
        if lines == .events {
            question.end = min(question.end, EventDocument.firstID(at: until))
        } else {
            question.startedBefore = UInt64(until.milliseconds)
        }
        return question
    }

    /// Asks for the visits without an end line that overlap the period, however early they have started.
    func open(_ meaning: SubjectResolver.Meaning) -> EventQuestion {
        var question = stored(meaning)
        question.isOpen = true
        question.includesIdle = lines != .openVisits
        question.first = ""
        var usedSince = since > now ? since : min(since, now - Self.reportDelay)
        // A former owner's visits have ended with that owner.
        if let created = meaning.created, !isBeforeOwner(meaning) { usedSince = max(usedSince, created) }
        question.usedSince = UInt64(clamping: usedSince.milliseconds)
        return question
    }

    /// Asks for one line of the period from before the present owner's time.
    func earlierLine(_ meaning: SubjectResolver.Meaning) -> EventQuestion? {
        guard let created = ownedSince(meaning), lines == .events || lines == .visits else { return nil }
        var question = anyLine(meaning)
        question.hidesRefusals = !showsRefusals
        question.first = EventDocument.firstID(at: since)
        question.end = EventDocument.firstID(at: created)
        return question
    }

    /// Asks for one line of any time.
    func anyLine(_ meaning: SubjectResolver.Meaning) -> EventQuestion {
        var question = EventQuestion(subject: meaning.subject.name, limit: 1, showsChanges: isAdmin)
        if meaning.subject.kind == .device { question.realName = meaning.subject.name }
        question.terms = meaning.terms
        return question
    }
}
