// One run of a node's `Replica`, on a disk that loses unsynced bytes in a crash and a network that the scenario controls.

import PikoBase
import PikoRecords

/// A file of records. Wiping or restoring a node gives it another disk.
final class SimulatedDisk {
    static let marker: UInt64 = 0x7d1f_3a90_c2e4_5b68

    var bytes = RecordFile.bytes(of: RecordMap(), marker: marker)
    lazy var syncedSize = bytes.count
    var isFull = false
    /// The records and the tombstones that a sync has covered.
    var synced = RecordMap()
    var tombstones: Set<RecordKey> = []
}

final class SimulatedReplica: ReplicaHost {
    let node: Int
    let disk: SimulatedDisk
    private(set) var replica: Replica!
    /// What gossip has told this run.
    var live: Set<String> = []
    var digests: [String: UInt64] = [:]
    var published: UInt64 = 0
    private unowned let scenario: RecordScenario
    private var tombstones: Set<RecordKey>
    private var isBehind = false

    init(_ node: Int, disk: SimulatedDisk, in scenario: RecordScenario) {
        (self.node, self.disk, self.scenario, tombstones) = (node, disk, scenario, disk.tombstones)
        // Pages are a fraction of the limit, so pulls need several.
        var limits = RecordLimits()
        limits.bytesMax = 128 << 10
        replica = Replica(author: RecordAuthor(node: "\(node)", run: scenario.random.next()), limits: limits, host: self)
        guard let file = try? RecordFile(reading: disk.bytes), !file.isDamaged else {
            scenario.fail("a crash damaged the file of \(node)")
            return
        }
        disk.bytes.removeLast(disk.bytes.count - file.size)
        disk.syncedSize = file.size
        replica.load(file.map)
        recordsChanged([])
    }

    var now: Instant { scenario.cluster.now }
    var unixSeconds: UInt64 { scenario.wallClocks[node] + now.nanoseconds / 1_000_000_000 }
    func pullEnded() {}

    func append(_ records: [Record], isKept: Bool) -> String? {
        guard !disk.isFull, !isBehind else {
            if isKept { isBehind = true }
            return "the disk is full"
        }
        disk.bytes += RecordFile.frame(records, marker: SimulatedDisk.marker)
        return nil
    }

    func sync(_ done: @escaping (String?) -> Void) {
        scenario.later(at: self) { [self] in
            if !disk.isFull, isBehind || scenario.random.chance(30) {
                (disk.bytes, isBehind) = (RecordFile.bytes(of: replica.map, marker: SimulatedDisk.marker), false)
            }
            if isBehind { return done("the disk is full") }
            (disk.syncedSize, disk.synced, disk.tombstones) = (disk.bytes.count, replica.map, tombstones)
            done(nil)
        }
    }

    func call(_ peer: String, _ request: [UInt8], _ done: @escaping (Result<[UInt8], CallFailure>) -> Void) {
        scenario.calls += 1
        var waiting = Optional(done)
        scenario.later(at: self, after: .seconds(5)) { waiting.take()?(.failure(.failed("timeout"))) }
        guard let other = Int(peer).flatMap({ scenario.runs[$0] }), scenario.carries(from: node, to: other.node) else { return }
        scenario.later(at: other) { [self] in
            other.replica.answer(request) { [self] answer in
                if scenario.carries(from: other.node, to: node) { scenario.later(at: self) { waiting.take()?(.success(answer)) } }
            }
        }
    }

    func recordsChanged(_ keys: [RecordKey]) {
        let map = replica.map
        tombstones.formUnion(keys.filter { map[$0]?.isEnded == true })
        for key in tombstones where map[key]?.isEnded != true || map.value(key) != nil { scenario.fail("\(node) admits \(key) again") }
        if map.value(RecordScenario.pair[0]) != map.value(RecordScenario.pair[1]) { scenario.fail("\(node) has half of a batch") }
    }
}
