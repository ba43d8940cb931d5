// What a node is made of that does not change with its configuration.

import PikoControl
import PikoConfig
import PikoFeatureSeam
import PikoNodeState
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Made before the node.
final class NodeParts {
    let loop: Loop
    let log: Logger
    let ports: ListenerTable
    /// How the server was started: its configuration is read again by it.
    let invocation: Invocation
    /// This program, to come back to it; its folder is where other versions are looked for.
    let own: HeldProgram
    /// The workers'.
    let program: HeldProgram
    let room: WorkerRoom
    let services: ServiceManager
    /// What the program before, and the one after, were told of the service manager.
    let serviceSettings: ServiceSettings
    /// The path by which the server was started, symbolic links as they were; nil: it is not known.
    let startedAs: String?
    let state: StateFolder
    let calls: NodeCalls
    let records: RecordStore
    /// The node's new address, until `node.yaml` has it.
    var unsavedMove: AddressMove?
    /// The fleet keeps it current.
    var aliases = AliasIndex()
    /// A feature sets these two through `FeatureParts`.
    var audited: (AuditEntry, Caller) -> Void = { _, _ in }
    var deviceRemoved: (_ endpoint: String, _ lastServed: UInt64) -> Void = { _, _ in }

    init(
        loop: Loop, log: Logger, ports: ListenerTable, invocation: Invocation, own: HeldProgram, program: HeldProgram, room: WorkerRoom,
        services: ServiceManager, serviceSettings: ServiceSettings, startedAs: String?
    ) {
        (self.loop, self.log, self.ports, self.invocation, self.own, self.program) = (loop, log, ports, invocation, own, program)
        (self.room, self.services, self.serviceSettings, self.startedAs) = (room, services, serviceSettings, startedAs)
        state = StateFolder(loop, log: log)
        calls = NodeCalls(loop)
        records = RecordStore(in: state, calls: calls)
    }

    var disk: Disk { state.disk }
    var audit: AuditLog { AuditLog(log) { [unowned self] in audited($0, $1) } }

    /// Where the programs stand now that it was started from.
    var folder: String {
        let path = startedAs.flatMap { ProgramEnvironment.realPath($0) } ?? own.path
        return path.lastIndex(of: "/").map { String(path[..<$0]) } ?? "."
    }

    /// Reads the configuration again, without the tenants folder.
    func readConfig() throws(ConfigError) -> ServerConfig {
        try DomainState.load(invocation.strictly, formerFolder: state.path(), unsavedMove: unsavedMove)
    }
}

/// Values that are chosen when the node starts and survive upgrades.
struct NodeIdentity {
    /// The start time, in nanoseconds since 1970.
    var started = SystemClock.unixNanoseconds
    /// Signs the credentials of data connections, so they expire with the node.
    var directKey = Random.bytes(ControlLimits.keyBytes)
}
