// The one way into /api/v1, for the admin port and the control socket: checks who may use a route, runs it, and writes the audit line.

import PikoControl
import PikoJSON
import PikoTelemetry

/// Serves the routes of all resources.
final class APIRouter: NodeFeature {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let keys: AdminKeys
    private let resources: () -> [any APIResource]
    private lazy var routes = [accessRoute] + keys.routes + resources().flatMap(\.routes)
    private lazy var audit = AuditLog(parts.log)
    private var isPaused = false
    /// Running calls, by whether they may make changes. Readers can't use up the admins' share.
    private var running = [true: 0, false: 0]
    private var counts: [String: UInt64] = [:]

    private static let runningMax = 64

    init(_ parts: NodeParts, lifecycle: Lifecycle, resources: @escaping () -> [any APIResource]) {
        (self.parts, self.lifecycle, self.resources) = (parts, lifecycle, resources)
        keys = AdminKeys(parts, lifecycle: lifecycle)
    }

    /// Resources also answer other nodes, so they must exist before the first call here.
    func start() { _ = routes }

    func receive(_ request: FeatureRequest, from process: WorkerProcess) {
        guard case .api(let number, let call) = request else { return }
        if process.link.isBacklogged { return Report.busy.send(to: process.link, request: number) }
        serve(call) { [weak process] answer in
            guard let process, process.isLinked else { return }
            var report = Report(status: answer.status)
            report.body = Array(answer.header.utf8) + [0x0A] + answer.body.documentBytes + [0x0A]
            report.send(to: process.link, request: number)
        }
    }

    var commands: [String: ControlCommand] {
        let command: ControlCommand = { [self] request, reply in
            var call = APICall(head: request, body: request["body"]?.documentBytes ?? [])
            (call.standing, call.key, call.client) = (.controlSocket, nil, "")
            serve(call) { reply(JSONValue(fields: ["status": .count($0.status), "body": $0.body])) }
        }
        return ["api": command]
    }

    /// A worker would repeat an unanswered call after an upgrade, and a change must not run twice.
    var unfinishedWork: UnfinishedWork? { running[true] == 0 ? nil : .brief }

    func pause(_ scope: PauseScope) { isPaused = scope == .everything }

    func render(into metrics: inout MetricsWriter) {
        metrics.family("piko_api_requests_total", .counter, "API requests that reached the supervisor, by result.")
        for result in ["ok", "denied", "busy", "failed"] { metrics.value(counts[result] ?? 0, [("result", result)]) }
    }

    private var accessRoute: APIRoute {
        APIRoute(get: "access", for: .visitor) { [parts] request in
            let access = JSONValue(fields: [
                "may_change": .bool(request.call.standing >= .admin), "author": .text(request.author),
                "node": .string(parts.records.nodeID),
            ])
            request.reply(APIAnswer(access))
        }
    }

    private func serve(_ call: APICall, _ reply: @escaping (APIAnswer) -> Void) {
        let counted = { [self] (answer: APIAnswer) in
            let results: [UInt16: String] = [401: "denied", 403: "denied", 429: "busy", 503: "busy"]
            counts[answer.status < 400 ? "ok" : results[answer.status] ?? "failed", default: 0] += 1
            reply(answer)
        }
        do throws(APIError) {
            try route(call, counted)
        } catch {
            counted(APIAnswer(error))
        }
    }

    private func route(_ given: APICall, _ reply: @escaping (APIAnswer) -> Void) throws(APIError) {
        // Workers and commands repeat a call that gets 503.
        if isPaused || lifecycle.isFrozen { throw APIError(503, "the node is being upgraded; try again") }
        // It may not know yet that a key was revoked.
        if parts.records.progress == .catchingUp { throw APIError(503, "the node is catching up with the cluster; try again") }
        var call = given
        var author = call.standing == .controlSocket ? AuditLog.controlSocket : nil
        if let key = call.key { (author, call.standing) = (try keys.author(of: key), .admin) }
        let target = try APITarget(call.target)
        let candidates = routes.filter { $0.matches(target.segments) }
        if candidates.isEmpty { throw APIError(404, "no such route; see \(APICall.root)openapi.json") }
        guard let route = candidates.first(where: { $0.method == call.method }) else {
            var answer = APIAnswer(APIError(405, "method not allowed"))
            answer.header = "Allow: " + candidates.map(\.method).joined(separator: ", ")
            return reply(answer)
        }
        guard call.standing >= route.standing else { throw Self.denial(needing: route.standing) }
        let isAdmin = call.standing >= .admin
        guard running[isAdmin, default: 0] < Self.runningMax else { throw APIError(429, "too many API requests at once; try again") }
        running[isAdmin]? += 1
        let request = APIRequest(call: call, target: target, author: author) { [self, author] answer in
            running[isAdmin]? -= 1
            if let action = route.action, answer.status < 400 {
                let object = target.segments.dropFirst().first ?? ""
                audit.note(action: action, object: object, author: author ?? "", client: given.client, detail: answer.detail)
            }
            reply(answer)
        }
        do {
            try route.handler(request)
        } catch {
            request.reply(APIAnswer(APIError(error)))
        }
    }

    private static func denial(needing standing: APICall.Standing) -> APIError {
        switch standing {
        case .controlSocket: APIError(403, "only the control socket may do this; run the command on the server's machine")
        case .admin: APIError(403, "changes need an admin key; make one with piko server admin-key NAME, or run piko server page")
        default: APIError(403, "without an admin key or token, use the port's IP address or localhost in the URL")
        }
    }
}
