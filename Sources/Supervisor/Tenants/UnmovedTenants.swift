// With a domain, a tenant is a record. This feature knows the tenants that a node had from files, and that nobody has imported yet.

import PikoBase
import PikoFeatureSeam
import PikoJSON
import PikoOwners
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Also removes what an earlier release has stored about those files.
final class UnmovedTenants: NodeFeature {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let tenants: TenantStore
    private let readiness: Readiness
    private let file: StateFile
    /// The members of `file-tenants.json`, by the tenant's name. This release only removes them.
    private var remembered: [String: JSONValue] = [:]
    private var since: UInt64?
    private lazy var tidier = CallbackTimer(parts.loop) { [unowned self] in tidy() }

    init(_ parts: NodeParts, lifecycle: Lifecycle, tenants: TenantStore, readiness: Readiness) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.tenants = tenants
        self.readiness = readiness
        file = StateFile(.fileTenants, in: parts.state)
        file.contents = { [unowned self] in
            JSONValue.object(remembered.sorted { $0.key < $1.key }.map { JSONMember($0.key, $0.value) }).documentBytes
        }
        file.merge = { [unowned self] bytes in
            guard case .object(let members)? = try? JSONValue.parse(bytes.span, bytesMax: bytes.count) else {
                return .incomplete("the list of tenants from files can't be read")
            }
            for member in members { remembered[member.name] = member.value }
            return .merged
        }
        tenants.unmovedKeyChanged = { [unowned self] in followSettings() }
    }

    /// The `keysDigest` of a tenant that has had a file here, but never a record.
    func keys(ofTenant name: String) -> String? {
        guard !tenants.stored.hasHadRecord(name) else { return nil }
        return tenants.held(named: name)?.keysDigest ?? remembered[name]?.text("keys")
    }

    func start() {
        file.refresh()
        followSettings()
    }

    func stop() { tidier.cancel() }

    func recordsStateChanged() { tidier.schedule(after: .zero) }

    func recordsChanged(_ keys: [RecordKey]) {
        if keys.contains(where: { $0.kind == StoredOwners.filesKind || $0.kind == .tenant }) { tidier.schedule(after: .zero) }
    }

    var problems: [Problem] {
        guard let since, let key = tenants.unmovedKey else { return [] }
        let text = "\(TenantFile.refusal(of: key)). Until a tenant is imported, this node holds it suspended"
        return [Problem(.configuration, .critical, since: since, text)]
    }

    private func followSettings() {
        since = tenants.unmovedKey == nil ? nil : since ?? StateFolder.now
        readiness.hasTenantFiles = since != nil
        if let problem = problems.first { parts.log.error(.server, "tenants in files are suspended") { $0.field("err", problem.text) } }
        tidier.schedule(after: .zero)
    }

    private func tidy() {
        guard parts.records.progress != .catchingUp, !lifecycle.isFrozen else { return }
        deleteOutlines()
        // After a rollback, a remembered file that is gone would count as a removed tenant.
        let moved = tenants.unmovedKey == nil ? remembered.keys.filter(tenants.stored.hasHadRecord) : []
        for name in moved { remembered[name] = nil }
        if !moved.isEmpty { file.save() }
    }

    /// Nodes of the previous release compare their tenants with these outlines of our files, and close a tenant whose keys differ.
    /// A record's name is "PAGE NODE", or "PAGE NODE away".
    private func deleteOutlines() {
        let pages = parts.records.records(of: StoredOwners.filesKind).filter { $0.value != nil }
        if pages.isEmpty { return }
        let writers = Set(parts.records.roster.others.flatMap { [$0.id, $0.id + " away"] })
        let unused = pages.map(\.key).filter { !writers.contains(String($0.name.drop { $0 != " " }.dropFirst())) }
        if !unused.isEmpty { parts.records.write(unused.map(RecordChange.delete), isBestEffort: true) }
    }
}
