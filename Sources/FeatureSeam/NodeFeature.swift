// The seam between a node and its features. A feature has one class in `Node.features`.

package import PikoControl
package import PikoGossip
package import PikoJSON
package import PikoRecords
package import PikoTelemetry

/// Every feature gets every event. By default it ignores them.
package protocol NodeFeature: AnyObject {
    /// The node starts, or has been taken over with its workers. Cluster events may come earlier.
    func start()
    /// The node ends, or another program takes over. Save state and cancel timers.
    func stop()
    /// `Lifecycle.setup` has changed.
    func configurationChanged()
    func clusterChanged(_ event: ClusterEvent)
    /// Records were written here or elsewhere, or have expired. Records from the disk cause no event at the start.
    func recordsChanged(_ keys: [RecordKey])
    /// `RecordStore.syncState` has changed.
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
package enum ClusterEvent {
    /// A member has appeared or gone, or has another status or version.
    case membersChanged
    /// A node has published or withdrawn a note.
    case note(GossipNote, node: String, isPresent: Bool)
    /// A node has left, so its notes no longer hold.
    case nodeGone(String)
}

/// Which work waits for an upgrade.
package enum PauseScope {
    case nothing
    /// Work whose delay users hardly notice.
    case background
    case everything
}

/// Work that an upgrade's exec would destroy.
package enum UnfinishedWork: Equatable {
    /// It has a short time limit of its own, so the upgrade always waits for it.
    case brief
    /// If it takes too long, the upgrade fails with `refusal`. Without a refusal, the work is given up.
    case slow(refusal: String?)
}

/// Something stored that the previous release would get wrong.
package struct RollbackObstacle {
    /// What that release does with it. Follows "the other version".
    package let fault: String
    /// What makes a rollback possible.
    package let cure: String

    package init(fault: String, cure: String = "remove that key") {
        self.fault = fault
        self.cure = cure
    }
}

extension NodeFeature {
    package func start() {}
    package func stop() {}
    package func configurationChanged() {}
    package func clusterChanged(_ event: ClusterEvent) {}
    package func recordsChanged(_ keys: [RecordKey]) {}
    package func recordsStateChanged() {}
    package func workerJoined(_ process: WorkerProcess) {}
    package func resend(_ part: MissedPart, to process: WorkerProcess) {}
    package func workerEnded(_ worker: UInt32) {}
    package func receive(_ request: FeatureRequest, from process: WorkerProcess) {}
    package func tunnelRegistered(_ tunnel: UInt64, endpoint: String, at process: WorkerProcess) {}
    package func tunnelUnregistered(_ tunnel: UInt64, endpoint: String, at process: WorkerProcess) {}
    package var problems: [Problem] { [] }
    package func render(into metrics: inout MetricsWriter) {}
    package var rollbackObstacles: [RollbackObstacle] { [] }
    package func objection(toProgram report: JSONValue) -> String? { nil }
    package func pause(_ scope: PauseScope) {}
    package var unfinishedWork: UnfinishedWork? { nil }
}

extension Problem {
    /// How long a lost worker, node or file stays in the list.
    package static let lossMemory = Duration.seconds(900)
}

extension FeatureUpdate {
    /// Sends the update to each of these workers that understands it.
    package func send(to links: [WorkerLink]) {
        for packet in packets {
            for link in links where packet.isUnderstood(by: link.features) { link.send(packet.message, fields: packet.fields) }
        }
    }
}
