// The one table behind the control socket, /status and /api/v1. It finds a row, checks the caller's rights, runs the row and passes on
// its audit line. Does no I/O.

import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON

/// All operations of a node.
struct OperationTable {
    let operations: [Operation]
    let clock: () -> UnixTime
    let audit: (AuditEntry, Caller) -> Void

    /// A line of the control socket.
    func answer(command line: JSONValue, from caller: Caller, _ reply: @escaping (Reply) -> Void) {
        guard let name = line["command"]?.string else { return reply(Reply(Refusal(.invalid, "a request is {\"command\": \"…\"}"))) }
        guard let operation = find(.command(name)) else { return reply(Reply(Refusal(.unknown, "unknown command \"\(name)\""))) }
        // A later version's command may send more fields.
        let known = (operation.request as? any Document.Type)?.fields.map(\.name)
        let body = JSONValue.object(line.allMembers.filter { known?.contains($0.name) ?? true })
        run(operation, OperationRequest(caller: caller, body: body), reply)
    }

    /// A report for a worker, which has checked its client.
    func answer(status path: String, _ reply: @escaping (Reply) -> Void) {
        guard let route = StatusRoute(path: path), let operation = find(.status(route)) else { return reply(Reply(Report(status: 404))) }
        run(operation, OperationRequest(caller: Caller(role: .visitor), name: path), reply)
    }

    func answer(_ call: APICall, from caller: Caller, _ reply: @escaping (Reply) -> Void) {
        do throws(Refusal) {
            let target = try APITarget(call.target)
            guard let operation = operations.first(where: { $0.method(at: target.segments) == call.method }) else {
                return reply(noRoute(at: target))
            }
            var request = OperationRequest(caller: caller, name: target.segments.dropFirst().first ?? "", query: target.query)
            if operation.request != NoInput.self { request.body = try Self.object(call.body, bytesMax: call.bodyLimit) }
            if call.method != "GET" {
                try refuseDryRunParameter(in: target, of: operation, method: call.method)
                request.ifMatch = call.ifMatch
                request.ifNoneMatch = call.ifNoneMatch
            }
            run(operation, request, reply)
        } catch {
            reply(Reply(error))
        }
    }

    /// Ignoring such a parameter would make the change.
    private func refuseDryRunParameter(in target: APITarget, of operation: Operation, method: String) throws(Refusal) {
        guard let parameter = target.dryRunParameter, !operation.isDryRun else { return }
        let hasDryRun = operations.contains { $0.isDryRun && $0.method(at: target.segments + ["dry-run"]) == method }
        let advice = hasDryRun ? "append /dry-run to the path instead" : "this route has no dry run"
        throw Refusal(field: parameter, "is not supported, and nothing has changed; \(advice)")
    }

    private func find(_ route: Operation.Route) -> Operation? { operations.first { $0.route == route } }

    private func run(_ operation: Operation, _ request: OperationRequest, _ reply: @escaping (Reply) -> Void) {
        guard request.caller.role >= operation.role else { return reply(Reply(Self.denial(needing: operation.role))) }
        // Otherwise the change would be made, although its author has set a condition.
        if let condition = request.ifMatch, condition != "*", !operation.takes(.ifMatch) {
            return reply(Reply(Refusal(.outdated, field: "If-Match", "this route has no ETag to compare; leave the header out")))
        }
        func note(_ given: AuditEntry) {
            guard let action = operation.action else { return }
            var entry = given
            if entry.action.isEmpty { entry.action = action }
            if entry.object.isEmpty { entry.object = request.name }
            audit(entry, request.caller)
        }
        do {
            try operation.run(CallContext(request: request, now: clock(), audit: note, send: reply))
        } catch {
            reply(Reply(error as? Refusal ?? Refusal(.failed, "\(error)")))
        }
    }

    private func noRoute(at target: APITarget) -> Reply {
        let methods = operations.compactMap { $0.method(at: target.segments) }
        if methods.isEmpty { return Reply(Refusal(.unknown, "no such route; see \(APICall.root)openapi.json")) }
        var reply = Reply(Refusal(.wrongMethod, "method not allowed"))
        reply.header = "Allow: " + methods.joined(separator: ", ")
        return reply
    }

    private static func object(_ bytes: [UInt8], bytesMax: Int) throws(Refusal) -> JSONValue? {
        if bytes.isEmpty { return nil }
        let value: JSONValue
        do throws(JSONError) {
            value = try JSONValue.parse(bytes.span, bytesMax: bytesMax)
        } catch {
            throw Refusal(.invalid, "the body is not valid JSON: \(error.reason) at byte \(error.offset)")
        }
        guard case .object = value else { throw Refusal(.invalid, "the body must be a JSON object") }
        return value
    }

    private static func denial(needing role: APICall.Role) -> Refusal {
        switch role {
        case .controlSocket: Refusal(.forbidden, "only the control socket may do this; run the command on the server's machine")
        case .deployer: Refusal(.forbidden, "this needs a key from piko server admin-key NAME --deploy")
        case .admin: Refusal(.forbidden, "this needs an admin key; make one with piko server admin-key NAME, or run piko server ui")
        default: Refusal(.forbidden, "without an admin key or token, use the port's IP address or localhost in the URL")
        }
    }
}
