// /api/v1/visits: the visits of all nodes as one list.

import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoJSON

/// A node answers with an empty line, and then the stored lines.
struct VisitOperations: OperationSource {
    private let parts: any FeatureParts
    private let isTenant: (String) -> Bool

    static let service = "visits"

    init(
        _ parts: any FeatureParts, store: EventStore, isTenant: @escaping (String) -> Bool,
        findOpen: @escaping (EventQuestion) -> EventLines
    ) {
        self.parts = parts
        self.isTenant = isTenant
        parts.calls.serve(Self.service) { request, _, reply in
            let question = EventQuestion(JSONValue(document: request) ?? .null)
            let answer = { (found: EventLines) in reply([CheckedLine.newline] + found.bytes) }
            if question.isOpen { return answer(findOpen(question)) }
            if !store.find(question, done: answer) { reply([]) }
        }
    }

    var operations: [Operation] {
        let parameters =
            HistoryQuery.parameters(subject: "A tenant, user, fleet, device, endpoint, login address or token holder.")
            + [Parameter("open", Bool.self, "List only who is connected now.")]
        return [
            Operation(
                "listVisits", .get("visits"), for: .admin, parameters: parameters, "List who was connected in the last 30 days.", run: list)
        ]
    }

    private func list(_ call: Call<NoInput, VisitPage>) throws {
        var query = try HistoryQuery(call, parts, others: ["open"])
        guard let isOpen = Bool(call.query["open"] ?? "false") else { throw Refusal(field: "open", "must be true or false") }
        query.question.isOpen = isOpen
        // Another tenant may have given a token this name.
        if isTenant(query.question.subject) { query.question.subject += "/" }
        // A session may be older than the history.
        if isOpen, call.query["since"] == nil { query.question.first = "" }
        query.ask(Self.service, for: call) { result in
            var page = VisitPage()
            page.items = result.lines.lines.compactMap(result.lines.visit)
            for index in page.items.indices { page.items[index].alias = parts.aliases.aliasName(of: page.items[index].subject) }
            page.next = result.next
            page.missingNodes = result.missingNodes
            return page
        }
    }
}
