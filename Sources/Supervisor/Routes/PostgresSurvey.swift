// Finds the endpoints to which an address has PostgreSQL connections, at all live nodes. A worker needs them to deliver a cancel request.
//
// A missed connection could send its secret key to another owner. So every live node must answer, and no answer is older than its question.
// An unreachable node is not asked: it is usually dead, and waiting for it would let every cancelled statement run on.

import PikoBase
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoJSON
import PikoReactor
import PikoRecords

/// Answers this node's workers, and other nodes.
final class PostgresSurvey {
    private typealias Endpoints = Result<Set<String>, CallFailure>

    private let parts: NodeParts
    private let processes: ProcessTable
    private let inquiries: Inquiries
    /// Oldest first. A client has one place, however many requests it sends.
    private var waiting: [(client: PostgresClient, replies: [(Report) -> Void])] = []
    private lazy var pause = CallbackTimer(parts.loop) { [unowned self] in surveyNext() }

    private static let service = "postgres"
    /// Strangers can send cancel requests, and each survey costs a call to every node.
    private static let interval = Duration.milliseconds(50)
    private static let clientsMax = 100
    private static let repliesMax = 256
    private static let callTime = Duration.seconds(3)

    init(_ parts: NodeParts, processes: ProcessTable, inquiries: Inquiries) {
        (self.parts, self.processes, self.inquiries) = (parts, processes, inquiries)
        parts.calls.serve(Self.service) { [unowned self] request, _, reply in
            askWorkers(String(decoding: request, as: UTF8.self)) { reply(Self.report($0).body) }
        }
    }

    /// The report has either `endpoints` or `error`.
    func report(at path: String, _ reply: @escaping (Report) -> Void) {
        guard let client = PostgresClient(question: path) else { return reply(.failure(400, "the question is malformed")) }
        let place = waiting.firstIndex { $0.client == client }
        if let place, waiting[place].replies.count < Self.repliesMax {
            waiting[place].replies.append(reply)
        } else if place == nil, waiting.count < Self.clientsMax {
            waiting.append((client, [reply]))
        } else {
            return reply(.failure(503, "too many cancel requests wait at this node"))
        }
        if !pause.isScheduled { surveyNext() }
    }

    private func surveyNext() {
        guard !waiting.isEmpty else { return }
        let (client, replies) = waiting.removeFirst()
        pause.schedule(after: Self.interval)
        survey(client) { endpoints in
            for reply in replies { reply(Self.report(endpoints)) }
        }
    }

    private func survey(_ client: PostgresClient, _ done: @escaping (Endpoints) -> Void) {
        let roster = parts.records.roster
        let own = parts.records.nodeID
        let ask = { [unowned self] (node: String, answered: @escaping (Endpoints) -> Void) -> Void in
            if node == own { return askWorkers(client.question, answered) }
            parts.calls.call(node, Self.service, Array(client.question.utf8), timeout: Self.callTime) { answered($0.flatMap(Self.read)) }
        }
        Gathering.ask([own] + roster.live.map(\.id), ask) { gathered in
            if let (node, failure) = gathered.failures.first { return done(.failure(.failed("node \(node): \(failure)"))) }
            done(.success(Set(gathered.answers.values.joined())))
        }
    }

    private func askWorkers(_ question: String, _ done: @escaping (Endpoints) -> Void) {
        guard PostgresClient(question: question) != nil else { return done(.failure(.failed("the question is malformed"))) }
        let workers = processes.workers.filter(\.isLinked)
        inquiries.askAnew(question, workers) { [count = workers.count] answer in
            guard answer.isWhole, answer.contributors.count == count else { return done(.failure(.failed("a worker did not answer"))) }
            let text = Array("[".utf8) + answer.elements + Array("]".utf8)
            let lists = (try? JSONValue.parse(text.span))?.array
            done(lists.map { .success(Set($0.flatMap(\.allStrings))) } ?? .failure(.failed("a worker's answer is malformed")))
        }
    }

    private static func report(_ endpoints: Endpoints) -> Report {
        switch endpoints {
        case .failure(let failure): .failure(503, failure.description)
        case .success(let names) where names.count > PostgresClient.endpointsMax:
            .failure(503, "the address has connections to more than \(PostgresClient.endpointsMax) endpoints")
        case .success(let names): Report(JSONValue(fields: ["endpoints": .array(names.sorted().map { .string($0) })]))
        }
    }

    private static func read(_ answer: [UInt8]) -> Endpoints {
        let report = JSONValue(document: answer) ?? .null
        return report["endpoints"].map { .success(Set($0.allStrings)) } ?? .failure(.failed(report.text("error")))
    }
}
