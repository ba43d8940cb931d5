// A request for a page of events or visits: reads its parameters, asks all nodes, and merges their lines.

import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoRecords

struct HistoryQuery {
    struct Result {
        /// The latest first.
        var lines = EventLines()
        var next: String?
        var missingNodes: [String] = []
        /// The first line of each node's answer.
        var heads: [[UInt8]] = []
    }

    /// Asks for one line more than the page has, to learn whether another page follows.
    var question = EventQuestion()
    private let parts: any FeatureParts

    static func parameters(subject help: String) -> [Parameter] {
        let filters = [Parameter("subject", String.self, help), Parameter("since", DateTime.self, "Leave out earlier events.")]
        return ListQuery.parameters().filter { $0.field.name != "search" } + filters
    }

    /// `others`: the further parameters that the caller reads.
    init<Answer>(_ call: Call<NoInput, Answer>, _ parts: any FeatureParts, others: [String] = []) throws(Refusal) {
        self.parts = parts
        let query = try ListQuery(call.query, others: ["subject", "since"] + others)
        guard query.search.isEmpty else { throw Refusal(field: "search", "events have no search; use subject") }
        var start = call.now - EventArchive.keptTime
        if let since = call.query["since"] { start = max(start, try DateTime(json: since.json, for: Field("since", DateTime.self)).time) }
        question.subject = call.query["subject"] ?? ""
        question.realName = parts.aliases.realName(of: question.subject)
        question.first = EventDocument.firstID(at: start)
        if let after = call.query["after"], !after.isEmpty { question.end = after }
        question.limit = query.limit + 1
        question.showsChanges = call.caller.role >= .admin
    }

    /// A node's empty answer means that it is busy.
    func ask<Answer>(_ service: String, for call: Call<NoInput, Answer>, page: @escaping (Result) -> Answer) {
        let request = question.json.documentBytes
        let nodes = [parts.records.nodeID] + parts.records.roster.live.map(\.id)
        Gathering.ask(nodes, { parts.calls.call($0, service, request, timeout: .seconds(5), done: $1) }) {
            (gathering: Gathering<[UInt8]>) in
            let answers = gathering.answers.filter { !$0.value.isEmpty }
            if answers.isEmpty { return call.refuse(Refusal(.busy, "too many questions about events at once; try again")) }
            var result = merge(Array(answers.values))
            result.missingNodes = Set(nodes + parts.records.roster.others.map(\.id)).subtracting(answers.keys).sorted()
            call.reply(page(result))
        }
    }

    private func merge(_ answers: [[UInt8]]) -> Result {
        var result = Result()
        var search = EventSearch(question)
        for answer in answers {
            let head = Array(answer.prefix { $0 != CheckedLine.newline })
            result.heads.append(head)
            search.scan(EventLines(bytes: Array(answer.dropFirst(head.count + 1))))
        }
        result.lines = search.result
        let lines = result.lines.lines
        if lines.count == question.limit {
            result.next = result.lines.text(lines[lines.count - 2].id)
            result.lines.bytes.removeSubrange(lines[lines.count - 1].whole.lowerBound...)
        }
        return result
    }
}
