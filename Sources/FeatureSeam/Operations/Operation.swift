// A row of the table of operations: how it is called, who may call it, what it takes and answers, and its word in the audit log.

package import PikoControl
package import PikoDocuments
package import PikoJSON

/// A part of the node that has rows in the table.
package protocol OperationSource {
    var operations: [Operation] { get }
}

/// Answers a command whose JSON another module defines. It calls `reply` once, now or later.
package typealias ControlCommand = (_ request: JSONValue, _ reply: @escaping (JSONValue) -> Void) -> Void

/// One thing that an operator can ask or change.
package struct Operation {
    package enum Route: Hashable {
        /// The path is below /api/v1/, and "{name}" in it stands for a name. The control socket reaches these routes too.
        case api(method: String, path: String)
        /// A command of the control socket.
        case command(String)
        case status(StatusRoute)

        package static func get(_ path: String) -> Self { .api(method: "GET", path: path) }
        package static func put(_ path: String) -> Self { .api(method: "PUT", path: path) }
        package static func post(_ path: String) -> Self { .api(method: "POST", path: path) }
        package static func patch(_ path: String) -> Self { .api(method: "PATCH", path: path) }
        package static func delete(_ path: String) -> Self { .api(method: "DELETE", path: path) }
    }

    /// The name of its function in generated clients.
    package let id: String
    package let route: Route
    package let role: APICall.Role
    /// The audit log's word for a change, such as "user.revoke".
    package let action: String?
    package let summary: String
    package let parameters: [Parameter]
    package let request: any FieldValue.Type
    package let answer: any FieldValue.Type
    /// Throws before it changes anything, or replies once.
    package let run: (CallContext) throws -> Void

    /// A route of the API. A change always needs an admin key.
    package init<Input, Answer>(
        _ id: String, _ route: Route, for role: APICall.Role = .reader, audit action: String? = nil,
        parameters: [Parameter] = [], _ summary: String, run: @escaping (Call<Input, Answer>) throws -> Void
    ) {
        self.id = id
        self.route = route
        self.role = action == nil ? role : max(role, .admin)
        self.action = action
        self.summary = summary
        self.parameters = parameters
        request = Input.self
        answer = Answer.self
        self.run = { try run(try Call($0)) }
    }

    package init<Input, Answer>(command: String, audit action: String? = nil, run: @escaping (Call<Input, Answer>) throws -> Void) {
        self.init(command, .command(command), for: .controlSocket, audit: action, "", run: run)
    }

    package init(command: String, audit action: String? = nil, answer: @escaping ControlCommand) {
        self.init(command: command, audit: action) { (call: Call<JSONValue, JSONValue>) in
            answer(call.input) { call.reply(outcome: $0) }
        }
    }

    /// A report that takes time. Its function gets the whole path.
    package init(status route: StatusRoute, later report: @escaping (_ path: String, _ reply: @escaping (Report) -> Void) -> Void) {
        self.init(route.rawValue, .status(route), for: .visitor, "") { (call: Call<NoInput, JSONValue>) in
            report(call.name) { call.send(Reply($0)) }
        }
    }

    package init(status route: StatusRoute, report: @escaping () -> JSONValue) {
        self.init(status: route) { _, reply in reply(Report(report())) }
    }

    package func takes(_ parameter: Parameter) -> Bool { parameters.contains { $0.field.name == parameter.field.name } }

    /// Its method, if it is a route of the API at this path.
    package func method(at segments: [String]) -> String? {
        guard case .api(let method, let path) = route else { return nil }
        let matches = path.split(separator: "/").elementsEqual(segments) { $0 == "{name}" ? !$1.isEmpty : $0 == $1 }
        return matches ? method : nil
    }
}

/// A parameter in the query or in a header.
package struct Parameter {
    package enum Place: String {
        case query, header
    }

    package let place: Place
    package var field: Field

    package init(_ name: String, _ type: any FieldValue.Type = String.self, in place: Place = .query, _ help: String = "") {
        self.place = place
        field = Field(name, type)
        field.help = help
    }

    package static var ifMatch: Self { Self("If-Match", in: .header, "Fail with 412 unless the ETag is still this one.") }
    package static var ifNoneMatch: Self { Self("If-None-Match", in: .header, "With *, fail with 412 if it exists.") }
}
