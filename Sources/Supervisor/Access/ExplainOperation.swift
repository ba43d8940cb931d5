// /api/v1/explain: has a worker route a request for a URL without sending it, and adds the cluster's agents.

import PikoBase
import PikoControl
import PikoDocuments
import PikoJSON
import PikoReactor
import PikoServerSettings

struct ExplainOperation: OperationSource {
    private typealias Question = Call<NoInput, Explanation>

    let registry: Registry
    let inquiries: Inquiries

    var operations: [Operation] {
        let url = Parameter("url", String.self, "An http, https, tls, tcp or udp URL.")
        return [Operation("explain", .get("explain"), parameters: [url], "Tell who owns a URL, and who gets in.", run: explain)]
    }

    private func explain(_ call: Question) throws {
        var question = try ExplainQuestion(url: call.query["url"] ?? "")
        ask(question, call) { exact in
            guard let name = exact.endpoint, exact.way == .name, exact.agents == 0 else { return call.reply(exact) }
            let found = registry.routes.search(NameSearch.folded(name), lostWithin: .zero, now: SystemClock.now)
            if found.isEmpty { return call.reply(exact) }
            question.similar = found.prefix(4).map(\.node)
            ask(question, call) { call.reply($0) }
        }
    }

    private func ask(_ question: ExplainQuestion, _ call: Question, _ done: @escaping (Explanation) -> Void) {
        // No earlier answer may be reused: the caller may just have changed a rule.
        let text = ExplainQuestion.prefix + question.json.updating(fields: ["time": .count(SystemClock.now.nanoseconds)]).documentText
        guard text.utf8.count <= ControlLimits.reportPathBytesMax else {
            return call.refuse(Refusal(field: "url", "is too long; shorten its path"))
        }
        let newest = registry.processes.workers.filter(\.isServing).max { $0.worker < $1.worker }
        let busy = Refusal(.tryAgain, "no worker has answered; try again")
        let isAsked = inquiries.ask(text, newest.map { [$0] } ?? []) { answer in
            guard let json = JSONValue(document: answer.elements) else { return call.refuse(busy) }
            var explanation = Explanation(json)
            explanation.url = call.query["url"] ?? ""
            explanation.agents = explanation.endpoint.map(agents) ?? 0
            done(explanation)
        }
        if !isAsked { call.refuse(busy) }
    }

    private func agents(of endpoint: String) -> Int {
        registry.routes.lookup(endpoint).entries.reduce(Int(registry.routes.remote.listeners(of: endpoint))) { $0 + Int($1.tunnels) }
    }
}
