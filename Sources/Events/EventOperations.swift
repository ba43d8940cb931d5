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
    private let resolver: SubjectResolver
    private let conditions: ConditionTable
    private let sender: WebhookSender

    static let service = "events"

    init(
        _ resolver: SubjectResolver, store: EventStore, conditions: ConditionTable, sender: WebhookSender, readers: HistoryReaders,
        watched: @escaping () -> WatchedTime
    ) {
        parts = resolver.parts
        self.resolver = resolver
        self.conditions = conditions
        self.sender = sender
        parts.calls.serve(Self.service) { request, node, reply in
            let question = EventQuestion(JSONValue(document: request) ?? .null)
            let isAsked = readers.find(question, in: store, of: Self.service, for: node) { found in
                reply(watched().json.documentBytes + [CheckedLine.newline] + found.bytes)
            }
            if !isAsked { reply([]) }
        }
    }

    var operations: [Operation] {
        [
            Operation(
                "listEvents", .get("events"),
                parameters: HistoryRequest.parameters(subject: "A tenant, user, fleet, device, endpoint or node."),
                "List the last 30 days of outages and problems. With an admin key, also changes.", run: list),
            Operation("testWebhook", .post("events/test"), for: .admin, "Send a test message to events.url.", run: sender.test),
        ]
    }

    private func list(_ call: Call<NoInput, EventPage>) throws {
        let request = try HistoryRequest(call, for: .events)
        HistoryQuery.run(request, resolver, for: call) { page($0, about: request.name) }
    }

    private func page(_ result: HistoryQuery.Result, about subject: String) -> EventPage {
        var watched = WatchedTime()
        for head in result.heads { watched.add((try? JSONValue.parse(head.span)) ?? JSONValue.null) }
        var page = EventPage()
        page.items = result.lines.lines.compactMap(result.lines.event)
        for index in page.items.indices { page.items[index].alias = parts.aliases.aliasName(of: page.items[index].subject) }
        page.next = result.next
        page.missingNodes = result.missingNodes
        page.searched = result.searched
        page.watched = watched.periods
        page.unwatched = watched.gaps(until: .now)
        for topic in [Condition.Topic.outage, .failing, .slow] {
            let key = Condition.Key(topic, subject)
            if let condition = conditions[key], condition.isOpen || topic == .outage { page.current.append(condition.event(key)) }
        }
        if !page.current.isEmpty { page.searched?.isKnown = true }
        return page
    }
}
