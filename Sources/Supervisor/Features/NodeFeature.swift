// The seam between a node and its features. A feature is a folder beside this file, with one class in `Node.features`.

import PikoControl
import PikoGossip
import PikoJSON
import PikoRecords
import PikoTelemetry

/// Every feature gets every event. By default it ignores them.
protocol NodeFeature: AnyObject {
    /// The node starts, or has been taken over with its workers. Cluster events may come earlier.
    func start()
    /// The node ends, or another program takes over. Save state and cancel timers.
    func stop()
    /// `Lifecycle.setup` has changed.
    func configurationChanged()
    func clusterChanged(_ event: ClusterEvent)
    /// Records were written here or elsewhere, or have expired. Records from the disk cause no event at the start.
    func recordsChanged(_ keys: [RecordKey])
    /// `RecordStore.standing` has changed.
    func recordsStateChanged()

    /// A new worker has its configuration, but no connections yet.
    func workerJoined(_ process: WorkerProcess)
    /// A serving worker did not get that part. The feature that sends it does so again.
    func resend(_ part: MissedPart, to process: WorkerProcess)
    func workerEnded(_ worker: UInt32)
    func receive(_ request: FeatureRequest, from process: WorkerProcess)
    func tunnelRegistered(_ tunnel: UInt64, endpoint: String, at process: WorkerProcess)
    func tunnelUnregistered(_ tunnel: UInt64, endpoint: String, at process: WorkerProcess)

    var problems: [Problem] { get }
    func render(into metrics: inout MetricsWriter)

    /// What the feature has stored that the previous release would get wrong.
    var rollbackObstacles: [RollbackObstacle] { get }
    /// Why the node must not change to the program whose trial run gave this report.
    func objection(toProgram report: JSONValue) -> String?
    /// Starts no new work of that scope. Running work goes on.
    func pause(_ scope: PauseScope)
    var unfinishedWork: UnfinishedWork? { get }
}

/// What gossip has learnt about other nodes.
enum ClusterEvent {
    /// A member has appeared or gone, or has another status or version.
    case membersChanged
    /// A node has published or withdrawn a note.
    case note(GossipNote, node: String, isPresent: Bool)
    /// A node has left, so its notes no longer hold.
    case nodeGone(String)
}

/// Which work waits for an upgrade.
enum PauseScope {
    case nothing
    /// Work whose delay users hardly notice.
    case background
    case everything
}

/// Work that an upgrade's exec would destroy.
enum UnfinishedWork: Equatable {
    /// It has a short time limit of its own, so the upgrade always waits for it.
    case brief
    /// If it takes too long, the upgrade fails with `refusal`. Without a refusal, the work is given up.
    case slow(refusal: String?)
}

extension NodeFeature {
    func start() {}
    func stop() {}
    func configurationChanged() {}
    func clusterChanged(_ event: ClusterEvent) {}
    func recordsChanged(_ keys: [RecordKey]) {}
    func recordsStateChanged() {}
    func workerJoined(_ process: WorkerProcess) {}
    func resend(_ part: MissedPart, to process: WorkerProcess) {}
    func workerEnded(_ worker: UInt32) {}
    func receive(_ request: FeatureRequest, from process: WorkerProcess) {}
    func tunnelRegistered(_ tunnel: UInt64, endpoint: String, at process: WorkerProcess) {}
    func tunnelUnregistered(_ tunnel: UInt64, endpoint: String, at process: WorkerProcess) {}
    var problems: [Problem] { [] }
    func render(into metrics: inout MetricsWriter) {}
    var rollbackObstacles: [RollbackObstacle] { [] }
    func objection(toProgram report: JSONValue) -> String? { nil }
    func pause(_ scope: PauseScope) {}
    var unfinishedWork: UnfinishedWork? { nil }
}

extension FeatureUpdate {
    /// Sends the update to each of these workers that understands it.
    func send(to links: [WorkerLink]) {
        for packet in packets {
            for link in links where packet.isUnderstood(by: link.features) { link.send(packet.message, fields: packet.fields) }
        }
    }
}
