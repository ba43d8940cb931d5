// The parts of the node that read files about users and revoked tokens.

import PikoDocuments
import PikoFeatureSeam
import PikoRecords
import PikoTelemetry

/// Passes the node's events on to them.
final class OwnerFileWatch: NodeFeature, OperationSource {
    let keys: InviteKeys
    private let sharing: ListSharing
    private let all: [any NodeFeature]

    init(_ parts: NodeParts, lifecycle: Lifecycle, table: OwnerTable, controlSocket _: () -> String?) {
        keys = InviteKeys(parts, lifecycle: lifecycle)
        sharing = ListSharing(parts, lifecycle: lifecycle, table: table) { parts.calls.cluster() }
        all = [InviteImport(parts, lifecycle: lifecycle, table: table), keys, sharing]
    }

    var operations: [Operation] { sharing.operations }
    var problems: [Problem] { all.flatMap { $0.problems } }

    func start() { for part in all { part.start() } }
    func stop() { for part in all { part.stop() } }
    func configurationChanged() { for part in all { part.configurationChanged() } }
    func recordsStateChanged() { for part in all { part.recordsStateChanged() } }
    func recordsChanged(_ keys: [RecordKey]) { for part in all { part.recordsChanged(keys) } }
    func refresh(then done: @escaping () -> Void) { keys.refresh(then: done) }
}
