// /api/v1/visits: the visits of all nodes as one list.

import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoJSON

/// A node answers with an empty line, and then the stored lines.
struct VisitOperations: OperationSource {
    private let resolver: SubjectResolver

    static let service = "visits"

    init(_ resolver: SubjectResolver, store: EventStore, readers: HistoryReaders, findOpen: @escaping (EventQuestion) -> EventLines) {
        self.resolver = resolver
        resolver.parts.calls.serve(Self.service) { request, node, reply in
            let question = EventQuestion(JSONValue(document: request) ?? .null)
            let answer = { (found: EventLines) in reply([CheckedLine.newline] + found.bytes) }
            if question.isOpen { return answer(findOpen(question)) }
            if !readers.find(question, in: store, of: Self.service, for: node, done: answer) { reply([]) }
        }
    }

    var operations: [Operation] {
        let parameters =
            HistoryRequest.parameters(subject: "A tenant, user, fleet, device, endpoint, login address or token holder.") + [
                Parameter("open", Bool.self, "List only who is connected now."),
                Parameter("idle", Bool.self, "With open: list every visit that has no disconnected item yet."),
                Parameter("refused", Bool.self, "Also list the attempts of users without reach, under the visitor refused NAME."),
            ]
        return [
            Operation(
                "listVisits", .get("visits"), for: .admin, parameters: parameters,
                "List the visits that overlap a period of the last 30 days.", run: list)
        ]
    }

    private func list(_ call: Call<NoInput, VisitPage>) throws {
        let isOpen = try HistoryRequest.flag("open", in: call.query)
        let includesIdle = try HistoryRequest.flag("idle", in: call.query)
        if includesIdle, !isOpen { throw Refusal(field: "idle", "needs open=true") }
        let lines: HistoryRequest.Lines = includesIdle ? .unendedVisits : isOpen ? .openVisits : .visits
        HistoryQuery.run(try HistoryRequest(call, for: lines, others: ["open", "idle", "refused"]), resolver, for: call) { result in
            let aliases = resolver.parts.aliases
            var page = VisitPage()
            page.items = result.lines.lines.compactMap { result.lines.visit($0, showsLength: lines == .openVisits) }
            for index in page.items.indices { page.items[index].alias = aliases.aliasName(of: page.items[index].subject) }
            page.next = result.next
            page.missingNodes = result.missingNodes
            page.searched = result.searched
            return page
        }
    }
}
