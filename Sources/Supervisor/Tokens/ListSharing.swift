// Shares the lines of this node's list of revoked tokens with the other nodes, if the server has a domain. Piko never writes that list.

import PikoBase
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoJSON
import PikoOwners
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Keeps the records in step with the list, and withdraws the lines of nodes that are gone.
final class ListSharing: NodeFeature, OperationSource {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let table: OwnerTable
    private let file: StateFile
    private var lines: SharedLines
    /// Asks a node whether its own list has a line.
    private let question: ClusterQuestion
    private var isRunning = false
    private lazy var timer = CallbackTimer(parts.loop) { [unowned self] in share() }

    init(_ parts: NodeParts, lifecycle: Lifecycle, table: OwnerTable, cluster: @escaping () -> Cluster?) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.table = table
        let format = StateFormat(name: "imported.json")
        file = StateFile(format, in: parts.state)
        let stored = StateFile.peek(format, lifecycle.setup.config).flatMap(SharedLines.init(stored:))
        lines = stored ?? SharedLines(file: Random.number())
        question = ClusterQuestion("listed-line", parts, cluster: cluster) { question in
            let entry = Revocation(recordName: question.text("line"))
            return entry.map(table.revocations.list.entries.contains) == true ? [1] : []
        }
        table.revocations.fileWasRead = { [unowned self] in shareSoon() }
    }

    func start() {
        isRunning = true
        share()
    }

    func stop() {
        if timer.isScheduled { share() }
        isRunning = false
        timer.cancel()
    }

    func configurationChanged() { shareSoon() }
    func recordsStateChanged() { shareSoon() }
    func recordsChanged(_ keys: [RecordKey]) { if keys.contains(where: { $0.kind == .listedRevocation }) { shareSoon() } }

    var problems: [Problem] { table.revocations.problem.map { [$0] } ?? [] }

    private func shareSoon() {
        if isRunning, !timer.isScheduled { timer.schedule(after: .milliseconds(50)) }
    }

    private func share() {
        guard isRunning, !lifecycle.setup.config.server.domain.isEmpty, parts.records.progress != .catchingUp else { return }
        guard !lifecycle.isFrozen else { return timer.schedule(after: RevocationList.refreshEvery) }
        // A list that can't be read withdraws nothing.
        guard table.revocations.list.isRead else { return }
        let changes = lines.share(table.revocations.list.entries, table.index)
        file.keep(lines.stored)
        if changes.isEmpty { return }
        parts.records.write(changes, isBestEffort: true) { [log = parts.log] outcome in
            guard let refusal = outcome.refusal else { return }
            log.error(.server, "cannot share this node's revoked tokens") { $0.field("err", refusal.description) }
        }
    }

    // MARK: Withdrawing

    var operations: [Operation] {
        let summary = "Withdraw a line from the list of a node that is gone."
        return [Operation("withdrawLine", .post("revocations/undo"), for: .controlSocket, audit: "token.undo", summary, run: withdraw)]
    }

    private func withdraw(_ call: Call<RevocationRequest, DoneDocument>) throws {
        let entry = call.input.entry
        let phrase = "the \(entry.field) \(VisibleText.escaping(entry.value))"
        if table.index.revoked.contains(entry) { throw Refusal(.conflict, "\(phrase) is revoked permanently; make a new token") }
        question.ask(JSONValue(fields: ["line": .string(entry.recordName)]), of: question.liveNodes) { [self] answers, failures in
            if let node = answers.filter({ !$0.value.isEmpty }).keys.min() {
                let list = "the list of revoked tokens at node \(parts.records.roster.label(node))"
                return call.refuse(Refusal(.conflict, "\(list) has \(phrase); delete that line there"))
            }
            if let (node, reason) = failures.first {
                return call.refuse(Refusal(.conflict, "cannot tell whether node \(node) lists \(phrase): \(reason)"))
            }
            let changes = SharedLines.withdrawal(of: entry, table.index)
            if changes.isEmpty { return call.refuse(Refusal(.unknown, "no node has listed \(phrase); check it, and --tenant-id")) }
            var line = AuditEntry(values: call.input.json)
            line.object = entry.value
            line.tenant = entry.tenant
            parts.records.write(changes) { call.reply(audit: line, after: $0) }
        }
    }
}
