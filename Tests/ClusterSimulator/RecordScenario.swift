// A random history of records in a gossiping cluster: partitions, crashes, full and wiped disks, old backups and wrong clocks.
//
// At all times, no node that has stored a tombstone admits its subject, and no node has half of a batch. Once the network is whole:
// * all nodes have the same records;
// * a confirmed write is there, unless every node that confirmed it has lost its disk;
// * a restriction holds, unless a write has seen it;
// * a new tombstone reaches every node within two seconds, even over a broken link.

import PikoBase
import PikoGossip
import PikoRecords

/// One history.
public final class RecordScenario {
    static let pair = ["left", "right"].map { RecordKey(RecordKind("pair"), $0) }
    private static let step = Duration.milliseconds(25)
    private static let today: UInt64 = 1_800_000_000

    let cluster: SimulatedCluster
    var random: SimulationRandom
    var calls = 0
    /// Nil: the node is down.
    private(set) var runs: [SimulatedReplica?] = []
    private(set) var wallClocks: [UInt64] = []
    private let seed: UInt64
    private var disks: [SimulatedDisk] = []
    private var backups: [[UInt8]] = []
    private var steps = 0
    private var agenda: [Int: [(run: SimulatedReplica, work: () -> Void)]] = [:]
    private var confirmed: [(record: Record, disks: [SimulatedDisk])] = []
    private var seenRestrictions: Set<[UInt8]?> = []
    private var history: [String] = []
    private var failure: String?

    public init(seed: UInt64) {
        self.seed = seed
        random = SimulationRandom(seed: seed)
        cluster = SimulatedCluster(configuration: GossipConfiguration(), seed: ~seed)
        cluster.observer = { [unowned self] in observe($1, at: $0) }
    }

    private func startNodes(_ count: Int) {
        for node in 0..<count {
            _ = cluster.addNode("\(node)")
            runs.append(nil)
            disks.append(SimulatedDisk())
            wallClocks.append(Self.today)
        }
        for node in runs.indices { start(node) }
    }

    /// The calls that one write causes in a quiet cluster. Nil if the nodes don't agree afterwards.
    public func callsOfOneWrite(nodes: Int) -> Int? {
        startNodes(nodes)
        for name in ["first", "counted"] {
            wait(.seconds(60), for: "a quiet cluster") { runs[$0]?.replica.peers.count == nodes - 1 && runs[$0]?.replica.isSettled == true }
            calls = 0
            runs[0]?.replica.write([.set(RecordKey(RecordKind("user"), name), [])], isKept: false) { _ in }
            for _ in 0..<120 { advance() }
        }
        agenda = [:]
        return failure == nil && runs.allSatisfy { $0?.replica.map.count == 2 } ? calls : nil
    }

    /// Returns what went wrong, or nil.
    public func run() -> String? {
        startNodes(3 + random.below(3))
        cluster.conditions.loss = random.below(60)
        for _ in 0..<60 {
            if random.chance(600) { write() } else { disturb(random.below(runs.count)) }
            for _ in 0..<random.below(14) { advance() }
        }
        cluster.heal()
        cluster.conditions.loss = 0
        for disk in disks { disk.isFull = false }
        for node in runs.indices where runs[node] == nil { start(node) }
        wait(.seconds(60), for: "all nodes to agree") { lasting(at: $0) == lasting(at: 0) && runs[$0]?.live.count == runs.count - 1 }
        checkConfirmedWrites()
        checkLastTombstone()
        agenda = [:]
        return failure.map { "records, seed \(seed): \($0)\n" + history.joined(separator: "\n") }
    }

    func fail(_ text: String) { failure = failure ?? "at step \(steps), \(text)" }

    // MARK: Time and network

    /// The work is dropped if that run has ended by then.
    func later(at run: SimulatedReplica, after time: Duration? = nil, _ work: @escaping () -> Void) {
        agenda[steps + (time.map { Int($0 / Self.step) } ?? 1 + random.below(2)), default: []].append((run, work))
    }

    func carries(from: Int, to: Int) -> Bool { !cluster.isCut(from: from, to: to) && !random.chance(cluster.conditions.loss) }

    private func advance() {
        steps += 1
        cluster.run(for: Self.step)
        for (run, work) in agenda.removeValue(forKey: steps) ?? [] where runs[run.node] === run { work() }
        for case let run? in runs where (steps + run.node).isMultiple(of: 8) {
            run.replica.setPeers(Dictionary(uniqueKeysWithValues: run.live.map { ($0, run.digests[$0] ?? 0) }))
            run.replica.tick()
            guard run.published != run.replica.map.digest else { continue }
            cluster.handle(run.node, .setEndpoint("\(run.replica.map.digest)", count: 1))
            cluster.handle(run.node, .setEndpoint("\(run.published)", count: 0))
            run.published = run.replica.map.digest
        }
    }

    private func observe(_ change: GossipChange, at node: Int) {
        guard let run = runs[node] else { return }
        switch change {
        case .nodeAppeared(let other), .nodeChanged(let other):
            if other.status == .active { run.live.insert(other.id) } else { run.live.remove(other.id) }
        case .nodeRemoved(let id, _):
            run.live.remove(id)
            run.digests[id] = nil
        case .endpoint(let id, let note, let count): if count > 0 { run.digests[id] = UInt64(note) }
        default: break
        }
    }

    private func wait(_ time: Duration, for what: String, at condition: (Int) -> Bool) {
        let deadline = cluster.now + time
        while !runs.indices.allSatisfy(condition) {
            if cluster.now >= deadline { return fail("still waiting for \(what)") }
            for _ in 0..<10 { advance() }
        }
    }

    // MARK: Events

    private func start(_ node: Int) {
        runs[node] = SimulatedReplica(node, disk: disks[node], in: self)
        cluster.start(node, id: "\(node)", incarnation: UInt64(steps + history.count + 1), join: Array(runs.indices))
    }

    private func crash(_ node: Int) {
        cluster.kill(node)
        runs[node] = nil
        disks[node].bytes.removeLast(random.below(disks[node].bytes.count - disks[node].syncedSize + 1))
    }

    private enum Disturbance: CaseIterable {
        case partition, cutLink, heal, crash, wipe, backUp, restore, changeClock, fillOrFreeDisk
    }

    private func disturb(_ node: Int) {
        let event = Disturbance.allCases[random.below(Disturbance.allCases.count)]
        history.append("\(steps): \(runs[node] == nil ? "start" : "\(event)") \(node)")
        guard let run = runs[node] else { return start(node) }
        switch event {
        case .partition:
            let sides = runs.map { _ in random.chance(500) }
            for from in runs.indices { for to in runs.indices where sides[from] != sides[to] { cluster.cut(from: from, to: to) } }
        case .cutLink: cluster.cut(from: node, to: random.below(runs.count))
        case .heal: cluster.heal()
        case .crash: crash(node)
        case .backUp: backups.append(RecordFile.bytes(of: run.replica.map, marker: SimulatedDisk.marker))
        case .wipe, .restore:
            crash(node)
            disks[node] = SimulatedDisk()
            if event == .restore, !backups.isEmpty { disks[node].bytes = backups[random.below(backups.count)] }
            start(node)
        case .changeClock: wallClocks[node] = [0, Self.today - 3_600, Self.today, Self.today + 3_600, Self.today * 50][random.below(5)]
        case .fillOrFreeDisk: disks[node].isFull.toggle()
        }
    }

    private func write() {
        guard let run = runs[random.below(runs.count)] else { return }
        let (key, value) = (RecordKey(RecordKind("user"), "\(random.below(6))"), [UInt8(history.count)])
        let (name, changes): (String, [RecordChange]) =
            switch random.below(12) {
            case 0: ("end", [.end(key)])
            case 1: ("delete", [.delete(key)])
            case 2...4: ("restrict", [.restrict(key, value)])
            case 5...6: ("set both of", Self.pair.map { .set($0, value) })
            case 7: ("set", [.set(RecordKey(RecordKind("challenge"), key.name), value, expires: run.unixSeconds + 3)])
            default: ("set", [.set(key, value)])
            }
        history.append("\(steps): \(name) \(changes[0].key) at \(run.node), value \(value[0])")
        seenRestrictions.formUnion(run.replica.map[changes[0].key]?.restrictiveValues ?? [])
        var written: [Record] = []
        run.replica.write(changes, isKept: changes[0].isTombstone) { [weak self, disks] outcome in
            let holders = outcome.confirmed.compactMap { Int($0) }.map { disks[$0] }
            for record in written { self?.noteConfirmed(record, on: holders) }
        }
        written = changes.compactMap { run.replica.map[$0.key] }.filter { $0.expires == nil }
    }

    // MARK: Checks

    /// Records that expire differ for as long as the clocks do.
    private func lasting(at node: Int) -> [Record] {
        runs[node]?.replica.map.all.filter { $0.expires == nil }.sorted { $0.key < $1.key } ?? []
    }

    private func noteConfirmed(_ record: Record, on holders: [SimulatedDisk]) {
        confirmed.append((record, holders))
        for disk in holders where disks.contains(where: { $0 === disk }) && !Self.includes(disk.synced, record) {
            fail("a node has confirmed \(record.key) before its disk had it")
        }
    }

    private static func includes(_ map: RecordMap, _ record: Record) -> Bool {
        if map[record.key] == record { return true }
        var merged = map
        merged.insert([record])
        return merged.digest == map.digest
    }

    private func checkConfirmedWrites() {
        guard let map = runs[0]?.replica.map else { return }
        for (record, holders) in confirmed where holders.contains(where: { holder in disks.contains { $0 === holder } }) {
            if !Self.includes(map, record) { fail("a confirmed write of \(record.key) is lost") }
            guard let found = map[record.key], !found.isEnded else { continue }
            let unseen = record.restrictiveValues.filter { !seenRestrictions.contains($0) }
            if !unseen.isEmpty, !(unseen + [found.value]).allSatisfy(found.restrictiveValues.contains) {
                fail("a write has beaten a restriction of \(record.key) that it had not seen")
            }
        }
    }

    private func checkLastTombstone() {
        // Calls that the network has lost must time out first.
        for _ in 0..<250 { advance() }
        let key = RecordKey(RecordKind("user"), "last")
        cluster.cut(from: 0, to: 1)
        runs[0]?.replica.write([.end(key)], isKept: true) { _ in }
        wait(.seconds(2), for: "the last ending") { runs[$0]?.replica.map[key]?.isEnded == true }
    }
}
