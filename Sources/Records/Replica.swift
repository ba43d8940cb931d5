// A node's copy of the records, and its exchange with the other nodes. The host does all I/O, so the simulator runs this code too.
//
// A write is pushed to every live peer at once. Whatever a push misses is pulled when gossip shows another digest.

public import PikoBase

/// The disk, the network and the clocks of a replica.
public protocol ReplicaHost: AnyObject {
    var now: Instant { get }
    /// The wall clock, which only expires records.
    var unixSeconds: UInt64 { get }
    /// Adds the records to the log, or returns why it can't. `isKept`: they apply even then, so the host must store them later.
    func append(_ records: [Record], isKept: Bool) -> String?
    /// Reports when the disk has the whole map, or why it doesn't.
    func sync(_ done: @escaping (_ failure: String?) -> Void)
    /// Gives the request to the peer's `answer`. Calls `done` once, and never before it returns.
    func call(_ peer: String, _ request: [UInt8], _ done: @escaping (Result<[UInt8], CallFailure>) -> Void)
    func recordsChanged(_ keys: [RecordKey])
    /// A pull has finished or failed.
    func pullEnded()
}

/// Keeps one map in step with its peers' maps.
public final class Replica {
    /// Another live node that shares records.
    public final class Peer {
        public let name: String
        /// Whether this replica has pulled everything from it at least once.
        public fileprivate(set) var wasPulled = false
        /// Why the last pull failed, or left the two maps different.
        public fileprivate(set) var failure: String?
        /// Whether the last pull failed because the two nodes have different keys.
        public fileprivate(set) var hasOtherKeys = false
        public fileprivate(set) var digest: UInt64 = 0
        /// Both digests at the last complete pull.
        fileprivate var compared: (theirs: UInt64, ours: UInt64)?
        /// Since when it has shown the same older state of this replica, or any states that this replica never had.
        fileprivate var behindSince: Instant?
        fileprivate var aheadSince: Instant?
        fileprivate var pull: RecordPull?
        fileprivate var lastAsked: Instant?
        fileprivate var pushes: [(records: [Record], bytes: Int, done: (String?) -> Void)] = []
        fileprivate var pushBytes = 0
        fileprivate var isPushing = false

        fileprivate init(_ name: String) { self.name = name }
    }

    public private(set) var map = RecordMap()
    public var author: RecordAuthor
    /// Sorted by name.
    public private(set) var peers: [Peer] = []
    /// Other nodes' records that found no room.
    public private(set) var recordsDropped: UInt64 = 0
    private unowned let host: any ReplicaHost
    /// The latest digests of this replica. A peer that shows one of them has nothing new.
    private var ownDigests: [UInt64] = []

    /// How often to call `tick` while `isSettled` is false.
    public static let tickInterval = Duration.milliseconds(250)
    private static let pullsMax = 4
    /// A pull that is silent for this long no longer holds up pulls from other peers.
    private static let pullTimeout = Duration.milliseconds(500)
    /// Gossip may show a write before its push arrives. The writer makes a handshake with each peer, so many peers take longer.
    /// A change whose push is lost must still apply within two seconds.
    private var pushTimeout: Duration { .milliseconds(min(max(400, 100 * peers.count), 1_200)) }
    private static let ownDigestsMax = 256
    private static let retryTime = Duration.seconds(1)
    private static let recheckTime = Duration.seconds(30)
    private static let pushBytesMax = 32 << 20

    public init(author: RecordAuthor, limits: RecordLimits = RecordLimits(), host: any ReplicaHost) {
        self.author = author
        self.host = host
        map.limits = limits
    }

    /// Merges what the disk holds.
    public func load(_ stored: RecordMap) {
        var records = stored.all
        if map.isEmpty {
            let (limits, clock) = (map.limits, map.clock)
            map = stored
            map.limits = limits
            map.witness(clock)
        } else {
            records.removeAll { record in map[record.key].map { $0.merged(with: record) == $0 } ?? false }
            map.insert(records)
            map.witness(stored.clock)
        }
        announce(records.map(\.key) + map.expire(now: host.unixSeconds))
    }

    private func announce(_ keys: [RecordKey]) {
        guard !keys.isEmpty else { return }
        if ownDigests.count >= Self.ownDigestsMax { ownDigests.removeFirst() }
        ownDigests.append(map.digest)
        host.recordsChanged(keys)
    }

    // MARK: Writing

    /// Applies the changes at once. `isKept`: they apply even if this node can't store them.
    public func write(_ changes: [RecordChange], isKept: Bool, done: @escaping (WriteOutcome) -> Void) {
        let records: [Record]
        do throws(RecordRefusal) {
            records = try map.prepare(changes, as: author)
            if !records.isEmpty, let failure = host.append(records, isKept: isKept), !isKept { throw .cannotStore(failure) }
        } catch {
            return done(WriteOutcome(refusal: error))
        }
        map.insert(records)
        var (outcome, awaited) = (WriteOutcome(), peers.count + 1)
        func settle(_ node: String, isStored: Bool) {
            if isStored { outcome.confirmed.append(node) }
            awaited -= 1
            guard awaited == 0 else { return }
            outcome.confirmed.sort()
            done(outcome)
        }
        for peer in peers {
            push(records, to: peer) { [name = peer.name] failure in
                outcome.lacking[name] = failure
                settle(name, isStored: failure == nil)
            }
        }
        announce(records.map(\.key))
        host.sync { [name = author.node] failure in
            outcome.storageFailure = failure
            settle(name, isStored: failure == nil)
        }
    }

    private func push(_ records: [Record], to peer: Peer, done: @escaping (String?) -> Void) {
        let bytes = records.reduce(1) { $0 + $1.weight }
        guard peer.pushBytes + bytes <= Self.pushBytesMax else { return done("too many changes wait for it") }
        peer.pushes.append((records, bytes, done))
        peer.pushBytes += bytes
        sendPushes(to: peer)
    }

    /// One call at a time keeps the writes in order, and lets a burst share a call and a sync.
    private func sendPushes(to peer: Peer) {
        guard !peer.isPushing, !peer.pushes.isEmpty else { return }
        var (records, count, bytes) = ([Record](), 0, 0)
        for push in peer.pushes where bytes < RecordLimits.valueBytesMax {
            records += push.records
            (count, bytes) = (count + 1, bytes + push.bytes)
        }
        peer.isPushing = true
        host.call(peer.name, RecordMessage.push(records).bytes) { [self] result in
            let answer = RecordMessage(answer: result)
            // The waiting writes fail with this call, so that none waits for several timeouts. The peer pulls them later.
            if case .failure = result { (count, bytes) = (peer.pushes.count, peer.pushBytes) }
            let ended = peer.pushes[..<count].map { $0.done }
            peer.pushes.removeFirst(count)
            peer.pushBytes -= bytes
            peer.isPushing = false
            sendPushes(to: peer)
            for done in ended { done(answer == .stored ? nil : answer.failure) }
        }
    }

    // MARK: Answering

    /// Answers a peer's call. `withholding`: why no peer may take this replica for a whole copy. `beforeAppend` runs for a push.
    public func answer(_ request: [UInt8], withholding: String? = nil, beforeAppend: () -> Void = {}, reply: @escaping ([UInt8]) -> Void) {
        switch try? RecordMessage(request) {
        case .push(let records):
            beforeAppend()
            let refusal = merge(records)
            host.sync { reply(((refusal ?? $0).map(RecordMessage.failed) ?? .stored).bytes) }
        case _ where withholding != nil: reply(RecordMessage.failed(withholding ?? "").bytes)
        case .compare(let digests) where digests.count == RecordMap.bucketCount:
            reply(RecordMessage.hashes(map.hashes(differingFrom: digests), clock: map.clock).bytes)
        case .fetch(let hashes): reply(RecordPull.page(hashes, of: map).bytes)
        default: reply(RecordMessage.failed(RecordMessage.malformed).bytes)
        }
    }

    /// Returns why some of the records don't apply.
    private func merge(_ records: [Record]) -> String? {
        let (changed, refused) = map.merge(records, now: host.unixSeconds)
        recordsDropped += UInt64(refused)
        if !changed.isEmpty { _ = host.append(changed, isKept: true) }
        announce(changed.map(\.key))
        return refused == 0 ? nil : RecordRefusal.full.description
    }

    // MARK: Pulling

    /// Sets the live peers, each with the digest that gossip shows for it.
    public func setPeers(_ digests: [String: UInt64]) {
        let before = Dictionary(uniqueKeysWithValues: peers.map { ($0.name, $0) })
        peers = digests.keys.sorted().map { before[$0] ?? Peer($0) }
        for peer in peers where peer.digest != digests[peer.name] {
            peer.digest = digests[peer.name] ?? 0
            peer.behindSince = nil
        }
        startPull()
    }

    /// Whether all peers are known to have the same records.
    public var isSettled: Bool { peers.allSatisfy(isSettled) }

    private func isSettled(_ peer: Peer) -> Bool { peer.wasPulled && peer.failure == nil && peer.digest == map.digest }

    /// Whether this replica has all that the peer is known to have.
    public func hasEverything(of peer: Peer) -> Bool {
        guard peer.wasPulled, peer.failure == nil, peer.pull == nil else { return false }
        return peer.compared?.theirs == peer.digest || ownDigests.contains(peer.digest)
    }

    /// A peer that does not answer holds none.
    public func ask(_ peer: Peer, holdsAnyOf records: [Record], done: @escaping (Bool) -> Void) {
        let hashes = records.prefix(RecordMessage.fetchMax).map(\.hash)
        host.call(peer.name, RecordMessage.fetch(hashes).bytes) { result in
            guard case .records(let held, _) = RecordMessage(answer: result) else { return done(false) }
            done(!held.isEmpty)
        }
    }

    /// Expires records and repeats pulls.
    public func tick() {
        announce(map.expire(now: host.unixSeconds))
        startPull()
    }

    private func isDue(_ peer: Peer) -> Bool {
        guard peer.pull == nil, !isSettled(peer) else { return false }
        guard let asked = peer.lastAsked else { return true }
        guard let compared = peer.compared else { return asked + Self.retryTime <= host.now }
        if peer.failure == nil {
            if let since = peer.behindSince { return max(since, asked) + Self.recheckTime <= host.now }
            if let since = peer.aheadSince, host.now < since + pushTimeout { return false }
        }
        return compared.theirs != peer.digest || asked + Self.recheckTime <= host.now
    }

    private func compareDigests() {
        for peer in peers {
            let differs = peer.digest != map.digest
            let isBehind = differs && (peer.digest == 0 || ownDigests.contains(peer.digest))
            peer.behindSince = isBehind ? peer.behindSince ?? host.now : nil
            peer.aheadSince = differs && !isBehind ? peer.aheadSince ?? host.now : nil
        }
    }

    /// Peers mostly have the same records, so pulling from one at a time transfers each record once.
    private func startPull() {
        compareDigests()
        let running = peers.filter { $0.pull != nil }.compactMap(\.lastAsked)
        guard running.count < Self.pullsMax, running.allSatisfy({ $0 + Self.pullTimeout <= host.now }) else { return }
        let never = Instant(nanoseconds: 0)
        guard let peer = peers.filter(isDue).min(by: { $0.lastAsked ?? never < $1.lastAsked ?? never }) else { return }
        peer.pull = RecordPull()
        ask(peer, .compare(map.bucketDigests), digest: peer.digest)
    }

    private func ask(_ peer: Peer, _ request: RecordMessage, digest: UInt64) {
        peer.lastAsked = host.now
        host.call(peer.name, request.bytes) { [self] result in
            guard var pull = peer.pull.take() else { return }
            peer.hasOtherKeys = result == .failure(.otherKeys)
            switch pull.next(after: RecordMessage(answer: result), map: map) {
            case .ask(let next):
                peer.pull = pull
                return ask(peer, next, digest: digest)
            case .failed(let reason): (peer.failure, peer.compared) = (reason, nil)
            case .finished: finish(pull, from: peer, digest: digest)
            }
            startPull()
            host.pullEnded()
        }
    }

    private func finish(_ pull: RecordPull, from peer: Peer, digest: UInt64) {
        map.witness(pull.clock)
        peer.failure = merge(pull.records)
        if peer.failure == nil, digest != map.digest, let compared = peer.compared, compared == (digest, map.digest) {
            peer.failure = "its records stay different; check both clocks, and that it reaches this node's gossip port by TCP"
        }
        (peer.wasPulled, peer.compared) = (true, (digest, map.digest))
        if !pull.records.isEmpty { host.sync { _ in } }
    }
}
