// The store on a real folder: compaction, a folder that fails or changes, and files that it must not replace.

import Foundation
import PikoBase
import PikoGossip
import PikoReactor
import PikoRecords
import PikoTelemetry
import PikoTestKit
import Testing

@testable import PikoFeatureSeam
@testable import PikoSupervisor

private final class NoSink: LogSink {
    override func write(_ line: Span<UInt8>) -> Bool { true }
}

private func key(_ name: String) -> RecordKey { RecordKey(RecordKind("test"), name) }

@Suite final class RecordStoreTests {
    private let loop: Loop
    private let store: RecordStore
    private let folder = NSTemporaryDirectory() + "piko-records-\(UUID())"
    private var path: String { "\(folder)/records" }

    init() throws {
        loop = try Loop(backend: .epoll)
        let state = StateFolder(loop, log: Logger(settings: LogSettings(), clock: { 0 }, sink: NoSink()))
        state.path = { [folder] in folder }
        try FileAccess.makeFolders(folder)
        store = RecordStore(in: state, calls: NodeCalls(loop))
        store.open()
        store.syncState.progress = .caughtUp
    }

    deinit {
        store.log.stop()
        try? FileManager.default.removeItem(atPath: folder)
    }

    private func write(_ change: RecordChange) throws -> WriteOutcome {
        var outcome: WriteOutcome?
        store.write([change]) { outcome = $0 }
        #expect(loop.turn { outcome != nil })
        return try #require(outcome)
    }

    private var isStored: Bool { RecordStore.peek(folder).digest == store.map.digest }

    @Test func writesDuringCompactionsAreKept() throws {
        var complete = 0
        for number in 0..<60 {
            store.write([.set(key("large"), Array(repeating: 1, count: 100_000)), .set(key("\(number)"), [])]) { [folder] in
                if $0.isComplete, RecordStore.peek(folder)[key("\(number)")] != nil { complete += 1 }
            }
            #expect(loop.turn { complete > number - 3 })
        }
        #expect(loop.turn { complete == 60 } && isStored)
        #expect(try FileContents.readFile(path, bytesMax: 1 << 30).count < 2 << 20)
    }

    @Test func onlyATombstoneAppliesWithoutADisk() throws {
        try FileManager.default.removeItem(atPath: folder)
        #expect(try write(.set(key("ada"), [])).refusal != nil && store.map.isEmpty)
        let outcome = try write(.end(key("bob")))
        #expect(outcome.storageFailure != nil && outcome.confirmed == [] && store[key("bob")]?.isEnded == true)
        #expect(try write(.set(key("ada"), [])).refusal != nil)
        try FileAccess.makeFolders(folder)
        loop.advanceTime(by: .seconds(5))
        #expect(try write(.end(key("bob"))).isComplete && isStored && store.log.failure == nil)
    }

    @Test func aFileThatAppearsIsMerged() throws {
        #expect(try write(.end(key("ada"))).isComplete)
        var old = RecordMap()
        try old.apply([.set(key("ada"), [1]), .set(key("bob"), [1])], as: RecordAuthor(node: "old", run: 1))
        try FileContents.replace(path, with: RecordFile.bytes(of: old, marker: 1))
        #expect(try write(.set(key("eve"), [])).isComplete && isStored)
        #expect(store.value(key("ada")) == nil && store.value(key("bob")) == [1])
    }

    @Test func aRemovedFileIsWrittenAgain() throws {
        #expect(try write(.end(key("ada"))).isComplete)
        FileContents.remove(path)
        #expect(try write(.set(key("bob"), [])).isComplete && isStored)
    }

    @Test func aLaterVersionsFileStays() throws {
        let bytes = Array("piko records 2\nmore".utf8)
        try FileContents.replace(path, with: bytes)
        #expect(try write(.set(key("ada"), [])).refusal != nil && write(.end(key("ada"))).storageFailure != nil)
        #expect(try FileContents.readFile(path, bytesMax: 100) == bytes)
    }

    @Test func aTombstoneNamesTheNodesThatAreTooOld() throws {
        var node = GossipNode(id: "old", incarnation: 1, address: GossipAddress("192.0.2.1:8003"), status: .active)
        node.version = "0.10.0+unattended+claims"
        store.syncState.roster = Roster(own: "own", records: [:], gossip: ["old": node]) { _ in false }
        #expect(try write(.set(key("ada"), [])).refusal == .oldMember(node.upgradeAdvice))
        let outcome = try write(.end(key("ada")))
        #expect(outcome.tooOld == ["old"] && !outcome.isComplete && isStored)
    }
}
