// Connects the table of operations to the workers and the control socket. For /api/v1, it also checks admin keys and limits the calls.

import PikoBase
import PikoConfig
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// The node's interfaces for operators.
final class APIRouter: NodeFeature {
    private enum Outcome: CaseIterable {
        case ok, denied, busy, failed

        init(status: UInt16) {
            switch Refusal.Kind(rawValue: status) {
            case .unauthenticated, .forbidden: self = .denied
            case .busy, .tryAgain: self = .busy
            default: self = status < 400 ? .ok : .failed
            }
        }
    }

    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let keys: AdminKeys
    private let sources: () -> [any OperationSource]
    private lazy var audit = parts.audit
    private lazy var table: OperationTable = OperationTable(
        operations: ownOperations + keys.operations + sources().flatMap(\.operations), clock: { .now }, audit: audit.note(_:by:))
    private lazy var openAPI: Report = Report(OpenAPI(table.operations).json)
    private var isPaused = false
    /// Readers can't use up the admins' share.
    private var runningForAdmins = 0
    private var runningForReaders = 0
    private var counts: [Outcome: UInt64] = [:]
    private var refusedKeys = WarningLimit()
    private var longCalls = CallParts<WorkerProcess>()

    private static let runningMax = 64

    init(_ parts: NodeParts, lifecycle: Lifecycle, sources: @escaping () -> [any OperationSource]) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.sources = sources
        keys = AdminKeys(store: parts.records) { key in
            key.adminAddress = parts.ports.addresses(.admin).first?.description
            key.adminHasTLS = lifecycle.setup.config.admin.tls.isEnabled
            key.adminHostURL = AdminHost.url(lifecycle.setup.config, boundPort: parts.ports.addresses(.proxy).first?.port ?? 443)
            key.domain = lifecycle.setup.config.server.domain
        }
    }

    // MARK: Interfaces

    /// A line of the control socket.
    func answer(_ line: JSONValue, _ reply: @escaping (JSONValue) -> Void) {
        table.answer(command: line, from: .controlSocket(line)) { reply($0.body) }
    }

    /// Runs the command that a signal stands for.
    func signalled(_ command: String) {
        table.answer(command: JSONValue(fields: ["command": .string(command)]), from: .signal) { _ in }
    }

    func report(_ path: String, to process: WorkerProcess, request number: UInt64) {
        if process.link.isBacklogged { return Report.busy.send(to: process.link, request: number) }
        table.answer(status: path) { [weak process] reply in
            guard let process, process.isLinked else { return }
            // Other reports may have been sent meanwhile.
            (process.link.isBacklogged ? Report.busy : reply.report).send(to: process.link, request: number)
        }
    }

    func receive(_ request: FeatureRequest, from process: WorkerProcess) {
        guard case .api(let number, let part) = request else { return }
        let outcome = longCalls.add(part, number: number, from: process)
        if outcome == .waiting { return }
        guard case .whole(let call) = outcome, !process.link.isBacklogged else {
            return Report.busy.send(to: process.link, request: number)
        }
        serve(call, from: Caller(role: call.role, address: call.client)) { [weak process] reply in
            guard let process, process.isLinked else { return }
            var report = reply.report
            report.body = Array("\(reply.header)\n".utf8) + report.body + [0x0A]
            report.send(to: process.link, request: number)
        }
    }

    // MARK: The node's events

    /// Some operations also answer other nodes, so they must exist before the first call here.
    func start() { _ = table }

    /// A worker would repeat an unanswered call after an upgrade, and a change must not run twice.
    var unfinishedWork: UnfinishedWork? { runningForAdmins == 0 ? nil : .brief }

    func pause(_ scope: PauseScope) { isPaused = scope == .everything }

    func render(into metrics: inout MetricsWriter) {
        metrics.family("piko_api_requests_total", .counter, "API requests that reached the supervisor, by result.")
        for outcome in Outcome.allCases { metrics.value(counts[outcome] ?? 0, [("result", "\(outcome)")]) }
    }

    // MARK: /api/v1

    private var ownOperations: [Operation] {
        [
            Operation("getAccess", .get("access"), for: .visitor, "Tell what the caller may do.", run: access),
            Operation(command: "api", answer: serveSocket),
            SocketReports(parts) { [unowned self] path, reply in table.answer(status: path) { reply($0.report) } }.operation,
            Operation(status: .openAPI) { [unowned self] _, reply in reply(openAPI) },
        ]
    }

    private func access(_ call: Call<NoInput, AccessDocument>) {
        var access = AccessDocument()
        access.mayChange = call.caller.role >= .admin
        access.author = call.caller.author
        access.node = parts.records.nodeID
        access.version = BuildInfo.version
        let proxyPort = parts.ports.addresses(.proxy).first?.port ?? 0
        let upstreamPort = parts.ports.addresses(.upstream).first?.port ?? proxyPort
        access.server = ServerOutline(lifecycle.setup.config, proxyPort: proxyPort, upstreamPort: upstreamPort)
        call.reply(access)
    }

    private func serveSocket(_ line: JSONValue, _ reply: @escaping (JSONValue) -> Void) {
        var call = APICall(head: line, body: line["body"]?.documentBytes ?? [])
        call.key = nil
        serve(call, from: .controlSocket(line)) { reply(JSONValue(fields: ["status": .count($0.status), "body": $0.body])) }
    }

    private func serve(_ call: APICall, from sender: Caller, _ done: @escaping (Reply) -> Void) {
        func finish(_ reply: Reply) {
            counts[Outcome(status: reply.status), default: 0] += 1
            done(reply)
        }
        do throws(Refusal) {
            let caller = try admit(sender, key: call.key)
            let running = caller.role >= .admin ? \APIRouter.runningForAdmins : \APIRouter.runningForReaders
            guard self[keyPath: running] < Self.runningMax else { throw Refusal(.busy, "too many API requests at once; try again") }
            self[keyPath: running] += 1
            table.answer(call, from: caller) { reply in
                self[keyPath: running] -= 1
                finish(reply)
            }
        } catch {
            finish(Reply(error))
        }
    }

    /// The sender with the rights of its key.
    private func admit(_ sender: Caller, key: String?) throws(Refusal) -> Caller {
        if isPaused || lifecycle.isFrozen { throw Refusal(.tryAgain, "the node is being upgraded; try again") }
        // It may not know yet that a key was revoked.
        if parts.records.progress == .catchingUp {
            throw Refusal(.tryAgain, "the node is catching up with the cluster; try again, or see piko server status problems")
        }
        guard let key else { return sender }
        guard var caller = keys.author(of: key, at: .now) else {
            if refusedKeys.isDue(parts.loop.now) { audit.noteRefusedKey(id: AdminKeys.id(of: key), client: sender.address) }
            throw Refusal(.unauthenticated, "the admin key is unknown, expired or revoked")
        }
        caller.address = sender.address
        return caller
    }
}
