// /api/v1/events: the events of all nodes as one list.

import PikoControl
import PikoDocuments
import PikoHelperJobs
import PikoJSON
import PikoRecords
import PikoText

/// A node answers with a line of its watched times, and then the stored lines.
struct EventOperations: OperationSource {
    private let parts: NodeParts
    private let book: ConditionBook
    private let sender: WebhookSender

    private static let service = "events"

    init(_ parts: NodeParts, store: EventStore, book: ConditionBook, sender: WebhookSender, watched: @escaping () -> WatchedTime) {
        self.parts = parts
        self.book = book
        self.sender = sender
        parts.calls.serve(Self.service) { request, _, reply in
            let isAsked = store.find(EventQuestion(JSONValue(document: request) ?? .null)) { found in
                reply(watched().json.documentBytes + [CheckedLine.newline] + found.bytes)
            }
            if !isAsked { reply([]) }
        }
    }

    var operations: [Operation] {
        let filters = [
            Parameter("subject", String.self, "A tenant, user, fleet, endpoint or node."),
            Parameter("since", DateTime.self, "Leave out earlier events."),
        ]
        return [
            Operation(
                "listEvents", .get("events"), parameters: ListQuery.parameters().filter { $0.field.name != "search" } + filters,
                "List the last 30 days of outages and problems. With an admin key, also changes.", run: list),
            Operation("testWebhook", .post("events/test"), for: .admin, "Send a test message to events.url.", run: sender.test),
        ]
    }

    private func list(_ call: Call<NoInput, EventPage>) throws {
        let query = try ListQuery(call.query, others: ["subject", "since"])
        guard query.search.isEmpty else { throw Refusal(field: "search", "events have no search; use subject") }
        var start = call.now - EventArchive.keptTime
        if let since = call.query["since"] { start = max(start, try DateTime(json: since.json, for: Field("since", DateTime.self)).time) }
        var question = EventQuestion()
        question.subject = call.query["subject"] ?? ""
        question.first = EventDocument.firstID(at: start)
        if let after = call.query["after"], !after.isEmpty { question.end = after }
        question.limit = query.limit + 1
        question.showsChanges = call.caller.standing >= .admin

        let request = question.json.documentBytes
        let nodes = [parts.records.nodeID] + parts.records.roster.live.map(\.id)
        Gathering.ask(nodes, { parts.calls.call($0, Self.service, request, done: $1) }) { (gathering: Gathering<[UInt8]>) in
            let answers = gathering.answers.filter { !$0.value.isEmpty }
            if answers.isEmpty { return call.refuse(Refusal(.busy, "too many questions about events at once; try again")) }
            var page = merge(Array(answers.values), for: question)
            page.missingNodes = Set(nodes + parts.records.roster.others.map(\.id)).subtracting(answers.keys).sorted()
            call.reply(page)
        }
    }

    private func merge(_ answers: [[UInt8]], for question: EventQuestion) -> EventPage {
        var search = EventSearch(question)
        var watched = WatchedTime()
        for answer in answers {
            let head = Array(answer.prefix { $0 != CheckedLine.newline })
            watched.add((try? JSONValue.parse(head.span)) ?? JSONValue.null)
            search.scan(EventLines(bytes: Array(answer.dropFirst(head.count + 1))))
        }
        let found = search.result
        let lines = found.lines
        var page = EventPage()
        page.items = lines.prefix(question.limit - 1).compactMap(found.event)
        if lines.count == question.limit { page.next = page.items.last?.id }
        page.watched = watched.periods
        page.unwatched = watched.gaps(until: .now)
        for topic in [Condition.Topic.outage, .failing, .slow] {
            let key = Condition.Key(topic, question.subject)
            if let condition = book[key], condition.isOpen || topic == .outage { page.current.append(condition.event(key)) }
        }
        return page
    }
}
