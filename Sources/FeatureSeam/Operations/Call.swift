// One run of an operation: its checked input, and the ways to answer.

import PikoBase
package import PikoControl
import PikoCrypto
package import PikoDocuments
package import PikoHelperJobs
package import PikoJSON
package import PikoRecords
import PikoText

/// Who calls.
package struct Caller {
    package var role: APICall.Role
    /// Its name in the audit log.
    package var author: String?
    package var address: String
    /// Who made its admin key, if that is known.
    package var keyMaker: String?

    package static let signal = Caller(role: .controlSocket, author: "signal")
    private static let authorLengthMax = 64

    package init(role: APICall.Role, author: String? = nil, address: String = "", keyMaker: String? = nil) {
        self.role = role
        self.author = author
        self.address = address
        self.keyMaker = keyMaker
    }

    /// A command names the account that runs it. Only root and the server's own user reach the socket, so it is taken at its word.
    package static func controlSocket(_ line: JSONValue) -> Caller {
        let name = String(VisibleText.escaping(line.text("author")).unicodeScalars.prefix(authorLengthMax))
        return Caller(role: .controlSocket, author: name.isEmpty ? AuditLog.controlSocket : name)
    }
}

/// A request as any interface hands it to the table.
package struct OperationRequest {
    package let caller: Caller
    /// The name in the path.
    package var name: String
    package var query: [String: String]
    /// Nil if the request has no body.
    package var body: JSONValue?
    package var ifMatch: String?
    package var ifNoneMatch: String?

    package init(caller: Caller, name: String = "", query: [String: String] = [:], body: JSONValue? = nil) {
        self.caller = caller
        self.name = name
        self.query = query
        self.body = body
    }
}

/// What the table gives to an operation.
package struct CallContext {
    package let request: OperationRequest
    package let now: UnixTime
    package let audit: (AuditEntry) -> Void
    package let send: (Reply) -> Void

    package init(request: OperationRequest, now: UnixTime, audit: @escaping (AuditEntry) -> Void, send: @escaping (Reply) -> Void) {
        self.request = request
        self.now = now
        self.audit = audit
        self.send = send
    }
}

/// A call whose input has passed its document's checks.
package struct Call<Input: FieldValue, Answer: FieldValue> {
    package let input: Input
    private let context: CallContext

    package init(_ context: CallContext) throws(Refusal) {
        self.context = context
        input = try Input(json: context.request.body ?? .object([]), for: Field("body", Input.self))
    }

    package var name: String { context.request.name }
    package var query: [String: String] { context.request.query }
    package var caller: Caller { context.request.caller }
    package var now: UnixTime { context.now }
    package var isConditional: Bool { context.request.ifMatch != nil }

    /// A script whose file is missing sends no body. That must not reset anything.
    package func requireBody() throws(Refusal) {
        guard context.request.body == nil else { return }
        throw Refusal(.invalid, "the body is empty, and would erase the settings of \(name); send {} if you mean that")
    }

    /// Applies If-Match and If-None-Match to a change. `revision` is nil if the object does not exist.
    package func checkConditions(revision: String?) throws(Refusal) {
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
    package func reply(_ answer: Answer, isNew: Bool = false, audit entry: AuditEntry? = AuditEntry()) {
        if let entry { audit(entry) }
        send(Reply(answer.json, status: isNew ? 201 : 200))
    }

    package func refuse(_ refusal: Refusal) { send(Reply(refusal)) }

    /// For a change whose answer will be a failure, or will come from another program.
    package func audit(_ entry: AuditEntry) { context.audit(entry) }

    package func send(_ reply: Reply) { context.send(reply) }
}

extension Call where Answer: ChangeAnswer {
    /// Answers a write of records.
    package func reply(
        _ answer: Answer = Answer(), isNew: Bool = false, audit entry: AuditEntry? = AuditEntry(), after outcome: WriteOutcome
    ) {
        if let refusal = outcome.refusal { return refuse(Refusal(.conflict, "\(refusal)")) }
        let nodes = NodesDocument(confirmed: outcome.confirmed, unreachable: outcome.unreachable, failure: outcome.failure)
        reply(answer, isNew: isNew, audit: entry, at: nodes)
    }

    package func reply(_ answer: Answer = Answer(), isNew: Bool = false, audit entry: AuditEntry? = AuditEntry(), at nodes: NodesDocument) {
        var answer = answer
        answer.receipt.nodes = nodes
        if nodes.failure == nil { return reply(answer, isNew: isNew, audit: entry) }
        if let entry { audit(entry) }
        send(Reply(answer.json, status: 202))
    }
}

extension Call where Answer == JSONValue {
    /// Passes on an answer that may be an error document.
    package func reply(outcome: JSONValue, audit entry: AuditEntry = AuditEntry()) {
        reply(outcome, audit: ErrorDocument(outcome).message.isEmpty ? entry : nil)
    }
}

extension JSONValue {
    /// The revision of an object with this state. It is the same at all nodes.
    package var revision: String { Hex.encode(SHA256.hash(documentBytes).prefix(8)) }
}
