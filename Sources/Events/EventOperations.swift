// /api/v1/events: the events of all nodes as one list.

import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoText

/// A node answers with a line of its watched times, and then the stored lines.
struct EventOperations: OperationSource {
    private let parts: any FeatureParts
    private let conditions: ConditionTable
    private let sender: WebhookSender

    static let service = "events"

    init(
        _ parts: any FeatureParts, store: EventStore, conditions: ConditionTable, sender: WebhookSender,
        watched: @escaping () -> WatchedTime
    ) {
        self.parts = parts
        self.conditions = conditions
        self.sender = sender
        parts.calls.serve(Self.service) { request, _, reply in
            let isAsked = store.find(EventQuestion(JSONValue(document: request) ?? .null)) { found in
                reply(watched().json.documentBytes + [CheckedLine.newline] + found.bytes)
            }
            if !isAsked { reply([]) }
        }
    }

    var operations: [Operation] {
        [
            Operation(
                "listEvents", .get("events"),
                parameters: HistoryQuery.parameters(subject: "A tenant, user, fleet, device, endpoint or node."),
                "List the last 30 days of outages and problems. With an admin key, also changes.", run: list),
            Operation("testWebhook", .post("events/test"), for: .admin, "Send a test message to events.url.", run: sender.test),
        ]
    }

    private func list(_ call: Call<NoInput, EventPage>) throws {
        let query = try HistoryQuery(call, parts)
        query.ask(Self.service, for: call) { page($0, about: query.question.subject) }
    }

    private func page(_ result: HistoryQuery.Result, about subject: String) -> EventPage {
        var watched = WatchedTime()
        for head in result.heads { watched.add((try? JSONValue.parse(head.span)) ?? JSONValue.null) }
        var page = EventPage()
        page.items = result.lines.lines.compactMap(result.lines.event)
        for index in page.items.indices { page.items[index].alias = parts.aliases.aliasName(of: page.items[index].subject) }
        page.next = result.next
        page.missingNodes = result.missingNodes
        page.watched = watched.periods
        page.unwatched = watched.gaps(until: .now)
        for topic in [Condition.Topic.outage, .failing, .slow] {
            let key = Condition.Key(topic, subject)
            if let condition = conditions[key], condition.isOpen || topic == .outage { page.current.append(condition.event(key)) }
        }
        return page
    }
}
