// One run of an operation: its checked input, and the ways to answer.

import PikoBase
import PikoControl
import PikoCrypto
import PikoDocuments
import PikoHelperJobs
import PikoJSON
import PikoRecords
import PikoText

/// Who calls.
struct Caller {
    var standing: APICall.Standing
    /// Its name in the audit log.
    var author: String?
    var address = ""
    /// Who made its admin key, if that is known.
    var keyMaker: String?

    static let signal = Caller(standing: .controlSocket, author: "signal")
    private static let authorLengthMax = 64

    /// A command names the account that runs it. Only root and the server's own user reach the socket, so it is taken at its word.
    static func controlSocket(_ line: JSONValue) -> Caller {
        let name = String(VisibleText.escaping(line.text("author")).unicodeScalars.prefix(authorLengthMax))
        return Caller(standing: .controlSocket, author: name.isEmpty ? AuditLog.controlSocket : name)
    }
}

/// A request as any entrance hands it to the table.
struct OperationRequest {
    let caller: Caller
    /// The name in the path.
    var name = ""
    var query: [String: String] = [:]
    /// Nil if the request has no body.
    var body: JSONValue?
    var ifMatch: String?
    var ifNoneMatch: String?
}

/// What the table gives to an operation.
struct CallContext {
    let request: OperationRequest
    let now: UnixTime
    let audit: (AuditEntry) -> Void
    let send: (Reply) -> Void
}

/// A call whose input has passed its document's checks.
struct Call<Input: FieldValue, Answer: FieldValue> {
    let input: Input
    private let context: CallContext

    init(_ context: CallContext) throws(Refusal) {
        self.context = context
        input = try Input(json: context.request.body ?? .object([]), for: Field("body", Input.self))
    }

    var name: String { context.request.name }
    var query: [String: String] { context.request.query }
    var caller: Caller { context.request.caller }
    var now: UnixTime { context.now }
    var isConditional: Bool { context.request.ifMatch != nil }

    /// A script whose file is missing sends no body. That must not reset anything.
    func requireBody() throws(Refusal) {
        guard context.request.body == nil else { return }
        throw Refusal(.invalid, "the body is empty, and would erase the settings of \(name); send {} if you mean that")
    }

    /// Applies If-Match and If-None-Match to a change. `revision` is nil if the object does not exist.
    func checkConditions(revision: String?) throws(Refusal) {
        func isNamed(in list: String) -> Bool {
            guard let revision else { return false }
            return list.split { ", \"".contains($0) }.contains { $0 == "*" || $0 == revision }
        }
        if let list = context.request.ifMatch, !isNamed(in: list) {
            throw Refusal(.outdated, field: "If-Match", "\(name) has changed; read it again")
        }
        if let list = context.request.ifNoneMatch, isNamed(in: list) {
            throw Refusal(.outdated, field: "If-None-Match", "\(name) already exists")
        }
    }

    // MARK: Answering

    /// If the row has an audit word, this writes its line. Pass nil if the call has changed nothing.
    func reply(_ answer: Answer, isNew: Bool = false, audit entry: AuditEntry? = AuditEntry()) {
        if let entry { audit(entry) }
        send(Reply(answer.json, status: isNew ? 201 : 200))
    }

    func refuse(_ refusal: Refusal) { send(Reply(refusal)) }

    /// For a change whose answer will be a failure, or will come from another program.
    func audit(_ entry: AuditEntry) { context.audit(entry) }

    func send(_ reply: Reply) { context.send(reply) }
}

extension Call where Answer: ChangeAnswer {
    /// Answers a write of records.
    func reply(_ answer: Answer = Answer(), isNew: Bool = false, audit entry: AuditEntry? = AuditEntry(), after outcome: WriteOutcome) {
        if let refusal = outcome.refusal { return refuse(Refusal(.conflict, "\(refusal)")) }
        let nodes = NodesDocument(confirmed: outcome.confirmed, unreachable: outcome.unreachable, failure: outcome.failure)
        reply(answer, isNew: isNew, audit: entry, at: nodes)
    }

    func reply(_ answer: Answer = Answer(), isNew: Bool = false, audit entry: AuditEntry? = AuditEntry(), at nodes: NodesDocument) {
        var answer = answer
        answer.receipt.nodes = nodes
        if nodes.failure == nil { return reply(answer, isNew: isNew, audit: entry) }
        if let entry { audit(entry) }
        send(Reply(answer.json, status: 202))
    }
}

extension Call where Answer == JSONValue {
    /// Passes on an answer that may be an error document.
    func reply(outcome: JSONValue, audit entry: AuditEntry = AuditEntry()) {
        reply(outcome, audit: ErrorDocument(outcome).message.isEmpty ? entry : nil)
    }
}

extension JSONValue {
    /// The revision of an object with this state. It is the same at all nodes.
    var revision: String { Hex.encode(SHA256.hash(documentBytes).prefix(8)) }
}
