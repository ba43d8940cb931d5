// The file of records on a real folder: what a power cut would leave, what a stop repairs, and how a loss of guards begins and ends.

import Foundation
import PikoBase
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoRecords
import PikoTelemetry
import PikoTestKit
import Testing

@testable import PikoFeatureSeam
@testable import PikoOwners
@testable import PikoSupervisor

// MARK: - A node

private final class NoSink: LogSink {
    override func write(_ line: Span<UInt8>) -> Bool { true }
}

/// A replica with its file. Its calls reach `peer` during `settle`.
private final class Host: ReplicaHost {
    let loop: Loop
    let folder = PowerCut.newFolder()
    var peer: Host?
    private let state: StateFolder
    private var calls: [(request: [UInt8], done: (Result<[UInt8], CallFailure>) -> Void)] = []
    private(set) lazy var replica = Replica(author: RecordAuthor(node: "node", run: Random.number()), host: self)
    private(set) lazy var log = RecordLog(in: state, of: replica)
    private(set) lazy var recovery = RuleRecovery(replica: replica, log: log)

    var path: String { "\(folder)/records" }
    var hasMarker: Bool { FileStamp(of: "\(folder)/records.guarded") != nil }
    var stored: RecordFile? { try? RecordFile(reading: FileContents.read(path, bytesMax: RecordFile.bytesMax)) }
    var afterPowerCut: RecordMap? { PowerCut.leaves(of: path).flatMap { try? RecordFile(reading: $0) }?.map }

    init(_ loop: Loop, files: [String: [UInt8]] = [:]) throws {
        self.loop = loop
        state = StateFolder(loop, log: Logger(settings: LogSettings(), clock: { 0 }, sink: NoSink()))
        state.path = { [folder] in folder }
        try FileAccess.makeFolders(folder)
        for (name, bytes) in files { try FileContents.replace("\(folder)/\(name)", with: bytes, isDurable: false) }
        log.refresh()
    }

    func close() {
        log.stop()
        try? FileManager.default.removeItem(atPath: folder)
    }

    /// Returns when the write is complete.
    func write(_ changes: RecordChange...) {
        var outcome: WriteOutcome?
        recovery.noteWrite(changes)
        replica.write(changes, isKept: false) { outcome = $0 }
        settle { outcome != nil }
        #expect(outcome?.isComplete == true)
    }

    func settle(until condition: () -> Bool) {
        let isSettled = loop.turn {
            for call in exchange(&calls, with: []) { peer?.replica.answer(call.request) { call.done(.success($0)) } }
            return calls.isEmpty && condition()
        }
        #expect(isSettled)
    }

    /// Pulls the peer's records, and asks it for a proof.
    func recover(from peer: Host) {
        self.peer = peer
        replica.setPeers(["peer": peer.replica.map.digest])
        settle { replica.peers.allSatisfy(replica.hasEverything) }
        recovery.askPeers()
        settle { !recovery.awaitsAnswer }
    }

    var now: Instant { loop.now }
    var unixSeconds: UInt64 { 1 }
    func append(_ records: [Record], isKept: Bool) -> String? { log.append(records, isKept: isKept) }
    func sync(_ done: @escaping (String?) -> Void) { log.sync(done) }
    func call(_ peer: String, _ request: [UInt8], _ done: @escaping (Result<[UInt8], CallFailure>) -> Void) {
        calls.append((request, done))
    }
    func recordsChanged(_ keys: [RecordKey]) {}
    func pullEnded() {}
}

// MARK: - Records

private func plain(_ name: String) -> RecordKey { RecordKey(RecordKind("test"), name) }

private func shared(_ texts: [String: [String]]) throws -> RecordChange {
    .set(.sharedSettings, try SettingsBundle(SettingValues(texts), files: [:]).json.documentBytes)
}

private func tenant(_ settings: String) -> RecordChange {
    let auth = #""public": true, "auth": {"hmac_secret_key": "bXkgdmVyeSBvd24ga2V5IG9mIHRoZSB0ZW5hbnQ3"}"#
    return .set(RecordKey(.tenant, "1"), Array(#"{"name": "acme", "settings": {\#(auth), \#(settings)}}"#.utf8))
}

private func override(_ kind: RecordKind, _ name: String, _ value: String = "null") -> RecordChange {
    .restrict(RecordKey(kind, name), Array(#"{"value": \#(value)}"#.utf8))
}

private struct Guard {
    let name: String
    let added: RecordChange
    let removed: [RecordChange]

    init(_ name: String, _ added: RecordChange, removed: [RecordChange]) {
        self.name = name
        self.added = added
        self.removed = removed
    }

    init(_ name: String, _ key: RecordKey) { self.init(name, .restrict(key, [1]), removed: [.delete(key)]) }

    init(setting: String, _ value: String) throws {
        let removal = [override(.settingsField, "shared \(SettingsBundle.field(of: setting))"), try shared([:])]
        self.init(setting, try shared([setting: [value]]), removed: removal)
    }

    static func all() throws -> [Guard] {
        let open = tenant(#""domains": ["acme.test"]"#)
        let rules = tenant(#""endpoints": [{"match": "wiki", "access": {"allow": ["192.0.2.0/24"]}}]"#)
        let list = tenant(#""proxy_access": {"deny": ["192.0.2.0/24"]}"#)
        return [
            Guard("a rule", RecordKey(.rule, "wiki")),
            Guard("a suspended user", UserFact.suspended.key(of: 0xada)),
            Guard("a revocation", .end(RecordKey(.revocation, "jti * stolen")), removed: []),
            Guard("a suspended tenant", RecordKey(.tenantSuspension, "1")),
            try Guard(setting: "endpoints", "match=wiki&access.allow=192.0.2.0/24"),
            try Guard(setting: "proxy.access.deny", "192.0.2.0/24"),
            try Guard(setting: "upstream.access.allow", "192.0.2.0/24"),
            try Guard(setting: "proxy.auth.hmac_secret_key", "secret"),
            try Guard(setting: "proxy.ports.0.access.allow", "192.0.2.0/24"),
            Guard("a tenant's rule", rules, removed: [override(.tenantField, "1 endpoints"), open]),
            Guard("a tenant's list", list, removed: [override(.tenantField, "1 proxy_access.deny"), open]),
            Guard("a removed tenant", rules, removed: [.end(RecordKey(.tenant, "1"))]),
            Guard(
                "a tenant that turned private", override(.tenantField, "1 public"), removed: [override(.tenantField, "1 public", "true")]),
        ]
    }

    static func others() throws -> [RecordChange] {
        [
            .set(RecordKey(.settings, "another"), [1]),
            .set(RecordKey(.user, "ada"), [1]), .restrict(UserFact.endpointsMax.key(of: 0xada), [1]),
            .set(UserFact.invite("suspended").key(of: 0xada), [1]), .restrict(RecordKey(.listedRevocation, "1 jti * stolen"), [1]),
            try shared(["proxy.timeout": ["45s"], "server.domain": ["piko.test"], "endpoints": ["match=wiki&max_request_rate=9"]]),
            override(.settingsField, "shared proxy.timeout"), tenant(#""endpoints": [{"match": "wiki", "max_request_rate": 9}]"#),
        ]
    }
}

@Suite final class RecordLogTests {
    private let loop: Loop
    private var hosts: [Host] = []

    init() throws { loop = try Loop(backend: .epoll) }

    deinit { for host in hosts { host.close() } }

    private func host(files: [String: [UInt8]] = [:]) throws -> Host {
        hosts.append(try Host(loop, files: files))
        return hosts[hosts.count - 1]
    }

    private func host(with changes: [RecordChange]) throws -> Host {
        var map = RecordMap()
        for change in changes { try map.apply([change], as: RecordAuthor(node: "other", run: 1)) }
        return try host(files: ["records": RecordFile.bytes(of: map, marker: 1)])
    }

    private func hostThatLostItsRules() throws -> Host {
        let lost = try host(files: ["records.guarded": []])
        #expect(lost.log.areRulesLost)
        return lost
    }

    // MARK: Syncs

    /// The first write creates the file, and the later ones append. Those of one round arrive during each other's sync.
    @Test func everyAnswerFollowsTheSyncOfItsWrite() throws {
        let node = try host()
        var (started, answered) = (0, 0)
        for count in [1, 1, 1, 3] {
            for _ in 0..<count {
                let key = plain("\(started)")
                started += 1
                node.replica.write([.set(key, [1])], isKept: false) { outcome in
                    #expect(outcome.isComplete && node.afterPowerCut?[key] != nil, "write \(key.name)")
                    answered += 1
                }
            }
            node.settle { answered == started }
        }
    }

    @Test func aPeerConfirmsOnlyWhatItHasSynced() throws {
        let (node, peer) = (try host(), try host())
        node.recover(from: peer)
        for name in ["first", "second", "third"] {
            node.write(.end(plain(name)))
            #expect(peer.afterPowerCut?[plain(name)] != nil)
        }
    }

    // MARK: Stops

    @Test(arguments: ["unreadable", "damaged", "missing"])
    func aStopWritesTheFileFromMemory(fault: String) throws {
        let node = try host()
        node.write(.set(plain("ada"), [1]))
        switch fault {
        // As root, a test can read every file. But no version reads this format.
        case "unreadable": try WritableFile(node.path).write(Array("piko records 2".utf8), at: 0)
        case "damaged": try WritableFile(node.path).write([0, 0, 0, 0], at: 70)
        default: FileContents.remove(node.path)
        }
        let bad = try? FileContents.read(node.path, bytesMax: 1_000)
        node.log.stop()
        #expect(node.stored?.isWhole == true && node.afterPowerCut?[plain("ada")] != nil)
        let kept = try FileContents.names(in: node.folder).filter { $0.hasPrefix("records.lost-") }
        #expect(try kept.map { try FileContents.read("\(node.folder)/\($0)", bytesMax: 1_000) } == [bad].compactMap(\.self))
    }

    @Test(arguments: [true, false])
    func aStopLeavesAnotherRunsUnreadableFileAlone(isThereAtStart: Bool) throws {
        let foreign = Array("piko records 2\nmore".utf8)
        let node = try host(files: isThereAtStart ? ["records": foreign] : [:])
        node.replica.write([.end(plain("ada"))], isKept: true) { _ in }
        if !isThereAtStart {
            node.write(.end(plain("bob")))
            try FileContents.replace(node.path, with: foreign)
        }
        node.log.stop()
        #expect(try FileContents.read(node.path, bytesMax: 100) == foreign && FileContents.names(in: node.folder) == ["records"])
    }

    // MARK: Guards

    @Test func everyGuardIsConfirmedWithTheMark() throws {
        for one in try Guard.all() {
            let node = try host()
            node.write(one.added)
            #expect(node.hasMarker, "\(one.name)")
        }
    }

    @Test func theGuardsOfAnOlderFolderGetTheMark() throws {
        let node = try host(with: [.restrict(RecordKey(.tenantSuspension, "1"), [1])])
        node.settle { node.hasMarker }
    }

    @Test func usersLimitsAndSharedLinesNeitherSetTheMarkNorProveAnything() throws {
        let (node, lost) = (try host(), try hostThatLostItsRules())
        for change in try Guard.others() { node.write(change) }
        lost.recover(from: node)
        #expect(!node.hasMarker && lost.log.areRulesLost)
    }

    @Test(arguments: [false, true])
    func aPeerWithAnyGuardEndsTheLoss(isRemoved: Bool) throws {
        for one in try Guard.all() {
            let lost = try hostThatLostItsRules()
            lost.recover(from: try host(with: [one.added] + (isRemoved ? one.removed : [])))
            #expect(!lost.log.areRulesLost, "\(one.name)")
        }
    }

    @Test func aGuardThatWasWrittenSinceTheLossProvesNothing() throws {
        let (lost, empty) = (try hostThatLostItsRules(), try host())
        lost.recover(from: empty)
        for one in try Guard.all() {
            lost.write(one.added)
            lost.recover(from: empty)
            #expect(empty.replica.map[one.added.key] != nil && lost.log.areRulesLost, "\(one.name)")
        }
    }
}
