// The node's records, as features read and write them. See docs/dev/records.md.

import PikoBase
import PikoFeatureSeam
import PikoOwners
import PikoReactor
import PikoRecords

/// Gives a `Replica` its disk and network, and decides which writes this node accepts.
final class RecordStore: ReplicaHost {
    enum Progress: String {
        /// The node may lack what other nodes have stored.
        case catchingUp = "catching_up"
        /// It has pulled from its peers, or expects none.
        case caughtUp = "caught_up"
        /// It expected peers and reached none, so it serves what it has.
        case isolated
    }

    /// What `RecordsFeature` has found out about the cluster. The lists are sorted.
    struct SyncState: Equatable {
        var progress = Progress.catchingUp
        var hasMetPeer = false
        var verdict = ServingRule.Verdict.open
        /// The node may belong to a cluster, but has never had its records. It would admit revoked tokens, so it serves nobody.
        var lacksFirstCopy = false
        /// The node has lost access rules with its file, so it refuses all visitors.
        var areRulesLost = false
        /// For the operator. Nil during an ordinary start.
        var whyNobodyIsServed: String?
        var peers: [String] = []
        var unreachable: [String] = []
        /// Live nodes of a cluster that has no key.
        var unshared: [String] = []
        var roster = Roster()

        var isClosed: Bool { verdict.isClosed }
        var tooOld: [String] { roster.tooOld.map(\.id) }
        var members: [String] { peers + tooOld + unreachable + unshared }
    }

    var syncState = SyncState()
    /// Whether the node waits for its peers' records before it is ready.
    var holdsReadiness = false
    /// Never runs inside itself: changes that it makes follow in another call.
    var changed: ([RecordKey]) -> Void = { _ in }
    var pulled: () -> Void = {}
    /// The records of nodes, including this one's, by ID.
    private(set) var members: [String: MemberRecord] = [:]
    /// Whether the disk had no records when this program started.
    private(set) var startedEmpty = true
    /// Whether `isConfigured` was false when this program started.
    private(set) var startedUnconfigured = true
    /// Whether the previous program had pulled another node's records. Without a lasting folder, no record shows that.
    var hadPulledBeforeUpgrade = false
    private(set) var writes: (complete: UInt64, incomplete: UInt64, refused: UInt64) = (0, 0, 0)
    private(set) var openWrites = 0
    private(set) lazy var replica = Replica(author: RecordAuthor(node: "", run: Random.number()), host: self)
    private(set) lazy var log = RecordLog(in: folder, of: replica)
    private(set) lazy var recovery = RuleRecovery(replica: replica, log: log)
    let keyring: RecordsKeyring
    private let folder: StateFolder
    private let calls: NodeCalls
    private var unannounced: [RecordKey] = []
    private var isAnnouncing = false
    private var hasHadGuard = false

    private static let service = "records"
    /// The Helm chart sets it if the state folder ends with its pod.
    private static let isTemporary = ProgramEnvironment.variables["PIKO_STATE_IS_TEMPORARY"] == "1"

    init(in folder: StateFolder, calls: NodeCalls) {
        self.folder = folder
        self.calls = calls
        keyring = RecordsKeyring(in: folder, calls: calls)
        calls.serve(Self.service) { [unowned self] request, _, reply in
            replica.answer(request, withholding: withholding, beforeAppend: log.refresh, reply: reply)
        }
    }

    /// Why no peer may take this node's records for a whole copy.
    private var withholding: String? {
        if log.areRulesLost { return "it has lost its own records" }
        return syncState.isClosed ? "it lacks the cluster's records itself" : nil
    }

    /// Reads the state folder. Call it before any feature reads records.
    func open() {
        keyring.refresh()
        log.refresh()
        startedEmpty = !isInUse
        startedUnconfigured = !isConfigured
    }

    /// The stored records, for decisions before the node exists. Damage is reported when the node reads them again.
    static func peek(_ folder: String, kinds: Set<RecordKind>? = nil) -> RecordMap {
        guard !folder.isEmpty, let bytes = try? FileContents.readFile("\(folder)/\(RecordFile.name)", bytesMax: RecordFile.bytesMax)
        else { return RecordMap() }
        return (try? RecordFile(reading: bytes, kinds: kinds))?.map ?? RecordMap()
    }

    // MARK: Reading

    /// Don't keep it: the next write would have to copy it.
    var map: RecordMap { replica.map }
    subscript(key: RecordKey) -> Record? { map[key] }
    func value(_ key: RecordKey) -> [UInt8]? { map.value(key) }
    func records(of kind: RecordKind) -> [Record] { map.records(of: kind) }

    /// The records that have a value, apart from those that nodes write about themselves.
    var count: Int { map.count - map.count(of: .node) }
    var isInUse: Bool { count > 0 || map.all.contains { $0.key.kind != .node } }

    var hasOwners: Bool { map.count(of: .user) + map.count(of: .tenant) > 0 }
    /// Other records, such as revocations and certificates, don't show that the node has its cluster's rules.
    var isConfigured: Bool { hasOwners || map.count(of: .rule) + map.count(of: .settings) > 0 }

    var level: RecordLevel { hasHadGuard || log.areRulesLost ? .guards : isInUse ? .others : .members }
    /// Whether the records show that this node has been in a cluster.
    var hasTwoMembers: Bool { members.count >= 2 }

    var roster: Roster { syncState.roster }
    func isRemoved(_ node: String) -> Bool { members[node] == nil && map[RecordKey(.node, node)] != nil }

    var nodeID: String { calls.cluster()?.id ?? "" }
    var progress: Progress { syncState.progress }
    var isCaughtUp: Bool { progress == .caughtUp }
    /// Whether this program has pulled another node's records.
    var hasMetPeer: Bool { syncState.hasMetPeer }
    var hasEverPulled: Bool { hasMetPeer || hadPulledBeforeUpgrade }
    /// The other live nodes that share records.
    var peers: [String] { syncState.peers }

    // MARK: Writing

    var whyWritesWouldNotLast: String? { Self.whyNotLasting(folder.path()) }

    static func whyNotLasting(_ folder: String) -> String? {
        folder.isEmpty ? RecordLog.noFolder : isTemporary ? "the state folder ends with its pod; set the chart's state.persistent" : nil
    }

    /// Why an ordinary write would be refused now.
    var refusal: RecordRefusal? {
        if let reason = whyWritesWouldNotLast { return .wouldNotLast(reason) }
        if let node = roster.tooOld.first { return .oldMember(node.upgradeAdvice) }
        return progress == .catchingUp ? .catchingUp : nil
    }

    /// Makes all the changes or none. Reads see them when this returns. `done` may run at once.
    /// A write that has a tombstone or `isBestEffort` applies despite `refusal` and despite a failing disk.
    func write(_ changes: [RecordChange], isBestEffort: Bool = false, done: @escaping (WriteOutcome) -> Void = { _ in }) {
        let isKept = isBestEffort || changes.contains(where: \.isTombstone)
        let finish = { [self, syncState] (outcome: WriteOutcome) in
            var outcome = outcome
            openWrites -= 1
            if outcome.refusal == nil {
                (outcome.tooOld, outcome.unreachable) = (syncState.tooOld, syncState.unreachable.filter { !isRemoved($0) })
                for node in syncState.unshared { outcome.lacking[node] = CallFailure.noClusterKey.description }
                for node in outcome.lacking.keys where members[node] != nil { outcome.labels[node] = roster.label(node) }
                if outcome.isComplete { writes.complete += 1 } else { writes.incomplete += 1 }
            } else {
                writes.refused += 1
            }
            done(outcome)
        }
        openWrites += 1
        if !isKept, let refusal { return finish(WriteOutcome(refusal: refusal)) }
        log.refresh()
        recovery.noteWrite(changes)
        replica.author.node = nodeID
        replica.write(changes, isKept: isKept, done: finish)
    }

    // MARK: The key

    var key: RecordsKey? { keyring.key }

    /// Returns the records key. If there is none, makes one and gives it to all members.
    func ensureKey(_ done: @escaping (Result<RecordsKey, CallFailure>) -> Void) {
        keyring.ensure(members: syncState.members, done: done)
    }

    /// Changes the key at this node only, and forgets the nodes that have the old one. Returns why it can't.
    func replaceKey(_ key: RecordsKey) -> String? {
        if let reason = keyring.replace(key) { return reason }
        calls.cluster()?.formerPeers = []
        replica.setPeers([:])
        pulled()
        return nil
    }

    // MARK: ReplicaHost

    var now: Instant { folder.loop.now }
    var unixSeconds: UInt64 { StateFolder.now }
    func append(_ records: [Record], isKept: Bool) -> String? { log.append(records, isKept: isKept) }
    func sync(_ done: @escaping (String?) -> Void) { log.sync { [self] in done($0 ?? whyWritesWouldNotLast) } }

    func pullEnded() {
        recovery.askPeers()
        pulled()
    }

    func call(_ peer: String, _ request: [UInt8], _ done: @escaping (Result<[UInt8], CallFailure>) -> Void) {
        calls.callWithRetries(peer, Self.service, request, done: done)
    }

    func recordsChanged(_ keys: [RecordKey]) {
        for key in keys where key.kind == .node { members[key.name] = map[key].flatMap { MemberRecord($0) } }
        if !hasHadGuard { hasHadGuard = keys.contains { map[$0]?.level == .guards } }
        unannounced += keys
        guard !isAnnouncing else { return }
        isAnnouncing = true
        while !unannounced.isEmpty {
            let keys = unannounced
            unannounced = []
            changed(keys)
        }
        isAnnouncing = false
    }
}
