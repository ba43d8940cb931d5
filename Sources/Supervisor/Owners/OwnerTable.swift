// The node's owners in effect. It follows the records and the configuration, and tells the workers what has changed.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoFleet
import PikoJSON
import PikoOwners
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Joins the `OwnerBook` with the configuration's names.
final class OwnerTable: NodeFeature {
    private(set) var book: OwnerBook
    /// Gets the users whose records have changed.
    var usersChanged: (Set<UInt64>) -> Void = { _ in }
    var revocationsChanged: () -> Void = {}
    /// True while this node can't know which invites of version 0.3.0 are revoked.
    var holdsOldInvites = false {
        didSet { if holdsOldInvites != oldValue { send([.holdsOldInvites(holdsOldInvites)], to: processes.workers) } }
    }

    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let processes: ProcessTable
    private let revocations: RevocationWatcher
    private var configured: HostOwners?
    private var authServices: [String: [String]]
    /// Each user's update as the workers have it.
    private var lines: [UInt64: String] = [:]
    private var conflicts: [UInt64: Problem] = [:]

    private static let conflictsListedMax = 32
    /// More would not fit into a control message.
    private static let withheldMax = 16
    private static let fleetRecordsMax = 4_096

    init(_ parts: NodeParts, lifecycle: Lifecycle, processes: ProcessTable, revocations: RevocationWatcher) {
        (self.parts, self.lifecycle, self.processes, self.revocations) = (parts, lifecycle, processes, revocations)
        book = OwnerBook(parts.records.map)
        authServices = OperatorEndpoints(lifecycle.setup.config).authServices
    }

    private var config: ServerConfig { lifecycle.setup.config }

    /// Who owns each endpoint, host and port.
    var names: HostOwners {
        var names = configured ?? HostOwners(config)
        configured = names
        names.held = book.held
        return names
    }

    func start() {
        revocations.record(book.revocations, isRevoked: book.isRevoked)
        _ = update(book.users.keys)
        for process in processes.workers { workerJoined(process) }
    }

    func configurationChanged() {
        let before = exchange(&authServices, with: OperatorEndpoints(config).authServices)
        configured = nil
        let named = Set(before.keys).union(authServices.keys).flatMap { book.users(named: $0) }
        FeatureUpdate.users(update(named.map(\.id))).send(to: processes.workers.map(\.link))
        for user in book.users.values where !user.hosts.isEmpty || !user.ports.isEmpty { noteConflict(of: user.id) }
    }

    func recordsChanged(_ keys: [RecordKey]) {
        guard keys.contains(where: { OwnerRecords.kinds.contains($0.kind) }) else { return }
        let changes = book.follow(keys, in: parts.records.map)
        // First, so that an ended user is told the reason.
        if !changes.revocations.isEmpty {
            revocations.record(changes.revocations, isRevoked: book.isRevoked)
            revocationsChanged()
        }
        FeatureUpdate.users(update(changes.users)).send(to: processes.workers.map(\.link))
        let rivals = changes.users.compactMap { book.users[$0] }.flatMap { book.held.users(sharing: $0.scope) }
        for id in Array(conflicts.keys) + rivals.flatMap({ book.users(named: $0) }).map(\.id) { noteConflict(of: id) }
        usersChanged(changes.users)
    }

    // MARK: Workers

    /// Returns the lines that workers lack.
    private func update(_ ids: some Sequence<UInt64>) -> [String] {
        ids.compactMap { id in
            noteConflict(of: id)
            guard let user = book.users[id] else { return lines.removeValue(forKey: id).map { _ in UserUpdate.gone(id).text } }
            var access = book.access(of: user)
            access.withheld = authServices[user.name] ?? []
            if access.withheld.count > Self.withheldMax { (access.withheld, access.standing) = ([], .blocked) }
            let line = UserUpdate.user(access).text
            return lines.updateValue(line, forKey: id) == line ? nil : line
        }
    }

    func workerJoined(_ process: WorkerProcess) {
        let start = [UserUpdate.holdsOldInvites(holdsOldInvites), .begin].map(\.text)
        FeatureUpdate.users(start + lines.values + [UserUpdate.end.text]).send(to: [process.link])
    }

    private func send(_ updates: [UserUpdate], to workers: [WorkerProcess]) {
        FeatureUpdate.users(updates.map(\.text)).send(to: workers.map(\.link))
    }

    /// `piko fleet key` needs no server, so a fleet becomes an owner when its first device connects.
    func receive(_ request: FeatureRequest, from process: WorkerProcess) {
        guard case .inventory(let updates) = request, !config.server.domain.isEmpty else { return }
        for case .open(_, let endpoint, let facts) in updates where facts["enrolled"] == .bool(true) && facts["tenant"] == nil {
            guard let word = HeldNames.firstWord(of: endpoint), User.isValid(name: word) else { continue }
            let key = OwnerRecords.fleetKey(word: word, enrolment: facts.text("jti"))
            guard parts.records.value(key) == nil, parts.records.map.count(of: key.kind) < Self.fleetRecordsMax else { continue }
            parts.records.write([.set(key, Array("true".utf8))], isBestEffort: true) { _ in }
        }
    }

    // MARK: Conflicts

    func conflict(of user: User) -> String? { book.conflict(of: user, names) }

    private func noteConflict(of id: UInt64) {
        guard let user = book.users[id], let reason = conflict(of: user) else { return conflicts[id] = nil }
        let text = "user \(user.name): \(reason)"
        if conflicts[id]?.text == text { return }
        conflicts[id] = Problem(.configuration, .warning, since: StateFolder.now, text)
        parts.log.error(.server, "a user and another owner have the same name") { $0.field("err", text) }
    }

    var problems: [Problem] { Array(conflicts.values.sorted { $0.text < $1.text }.prefix(Self.conflictsListedMax)) }

    /// Throws if a reload would give a user's name to another owner.
    func check(_ new: ServerConfig) throws(ConfigError) {
        if let mistake = book.held.mistakes(of: new).first { throw ConfigError(mistake) }
    }

    func render(into metrics: inout MetricsWriter) {
        metrics.gauge("piko_users", "Invited users in the cluster's records.", UInt64(book.users.count))
        metrics.gauge("piko_user_conflicts", "Users with a name that another owner also has.", UInt64(conflicts.count))
    }
}
