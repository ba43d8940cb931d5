// How busy each agent of the node is, in memory that the supervisor and its workers share: so that agents get equal shares, whichever
// worker a request comes to.
//
// A slot is one agent's session with one endpoint. The worker that has the session claims it with a compare-and-swap before it registers
// the tunnel, among the slots behind a place that the endpoint's name tells; how far from there slots were ever claimed stands in `reach`,
// so that all agents of an endpoint are found by reading a few slots. Any worker may count what it runs at any agent.
//
// What a worker runs at each agent stands once more in words of its own, its journal. When the worker ends, the supervisor takes that off,
// and frees the slots of the sessions that it had.
//
// The supervisor runs no requests, so its journal is free. It holds the listener numbers that `AgentTraits.slotForm` overwrites.
//
// Workers can write to this memory: a wild one can make agents seem busy or idle. Places are checked, so it leads nobody out of it.

import PikoText
import Synchronization

/// An agent's slot, and how to see that it is still its own.
public struct AgentPlace: Equatable, Sendable {
    let slot: Int
    /// The agent's number.
    public let agent: UInt64
}

/// What an agent can do.
public struct AgentTraits: OptionSet, Equatable, Sendable {
    public let rawValue: UInt64
    public init(rawValue: UInt64) { self.rawValue = rawValue }

    /// It opens data connections, to any worker.
    public static let direct = AgentTraits(rawValue: 1)
    /// It says when its service got nothing of a request.
    public static let saysUnreached = AgentTraits(rawValue: 2)
    /// It is being registered, and takes nothing yet.
    public static let pending = AgentTraits(rawValue: 4)
    /// It says that its service is not healthy.
    public static let unhealthy = AgentTraits(rawValue: 8)
    /// It speaks HTTP/2 with gRPC services.
    public static let carriesGRPC = AgentTraits(rawValue: 16)
    /// Its session owes an answer, and may be dead.
    public static let silent = AgentTraits(rawValue: 32)
    /// It is a TCP listener, which passes HTTP on without reading it.
    public static let tcp = AgentTraits(rawValue: 64)
    /// Its service has dropped one, two or three requests since its last answer.
    public static let droppedOne = AgentTraits(rawValue: 128)
    public static let droppedTwo = AgentTraits(rawValue: 256)
    public static let droppedThree = AgentTraits(rawValue: 512)
    static let drops: AgentTraits = [.droppedOne, .droppedTwo, .droppedThree]

    /// It has rules of its own, and must be told who each visitor is.
    public static let checksVisitors = AgentTraits(rawValue: 1 << 32)
    public var checksVisitors: Bool { contains(.checksVisitors) }

    /// Bits 10 to 31 hold `listener`. As traits, they move with a session, even through workers that don't know them.
    private static let listenerShift: UInt32 = 10

    /// A number that the agent keeps when it reconnects; 0: it has none.
    public var listener: UInt32 { UInt32(truncatingIfNeeded: rawValue) >> Self.listenerShift }

    /// The traits that hold a number for the listener with that name.
    public static func listener(_ name: Span<UInt8>) -> AgentTraits {
        var number = max(UInt32(truncatingIfNeeded: AgentRegion.key(name)) >> listenerShift, 1)
        if isMarked(number) { number ^= 1 << 21 }
        return AgentTraits(rawValue: UInt64(number << listenerShift))
    }

    // MARK: Traits in a slot

    /// A slot has 32 bits for traits. It states `checksVisitors` by setting these bits of the listener's number.
    private static let visitorsMark: UInt32 = 0x3f_ff00

    private static func isMarked(_ listener: UInt32) -> Bool { listener & visitorsMark == visitorsMark }

    var slotForm: UInt32 {
        let bits = UInt32(truncatingIfNeeded: rawValue)
        return checksVisitors ? bits | Self.visitorsMark << Self.listenerShift : bits
    }

    init(slotForm: UInt32) {
        let traits = AgentTraits(rawValue: UInt64(slotForm))
        self = Self.isMarked(traits.listener) ? traits.union(.checksVisitors) : traits
    }

    func with(listener: UInt32) -> AgentTraits {
        let others = rawValue & ~UInt64(UInt32.max << Self.listenerShift)
        return AgentTraits(rawValue: others | UInt64(listener << Self.listenerShift))
    }
}

/// What is known of an agent at one moment. Times are nanoseconds of the clock that all processes of the node share.
public struct AgentLoad: Equatable, Sendable {
    /// The worker that has its session.
    public var worker: UInt32 = 0
    public var traits: AgentTraits = []
    /// Requests and connections that it serves, and those on their way to it from other workers.
    public var running: UInt64 = 0
    /// How often it was its turn, as far as that counts for whose turn it is next.
    public var turns: UInt64 = 0
    /// Until then it gets none, since it could not reach its service; 0: it could.
    public var pausedUntil: UInt64 = 0

    public init(
        worker: UInt32 = 0, traits: AgentTraits = [], running: UInt64 = 0, turns: UInt64 = 0, pausedUntil: UInt64 = 0
    ) {
        self.worker = worker
        self.traits = traits
        self.running = running
        self.turns = turns
        self.pausedUntil = pausedUntil
    }
}

/// The agents of a node.
@safe
public final class AgentRegion {
    /// Agents that are counted. Others are served by the rules for those without a count.
    public static let slotsDefault = 32_768
    /// How far from its endpoint's place a slot may be.
    static let reachMax = 4_096

    static let magic: UInt64 = 0x3154_4741_4f4b_4950  // "PIKOAGT1"
    static let headerWords = 8
    private static let slotWords = 8
    private enum Word { static let key = 0, agent = 1, worker = 2, running = 3, turns = 4, pausedUntil = 5, failures = 6, sent = 7 }
    /// What stands in place of a key while a slot is being written.
    private static let claimed: UInt64 = 1
    private static let supervisorSlab = 0

    private let region: SharedRegion
    private let slotCount: Int
    private let slabCount: Int
    private let reachStart: Int
    private let slotStart: Int
    private let journalStart: Int

    /// The bytes that so many agents and processes need.
    public static func byteCount(slots: Int = slotsDefault, slabs: Int) -> Int { (headerWords + slots * (1 + slotWords + slabs)) * 8 }

    private init(_ region: SharedRegion, slots: Int, slabs: Int) {
        self.region = region
        slotCount = slots
        slabCount = slabs
        reachStart = Self.headerWords
        slotStart = reachStart + slots
        journalStart = slotStart + slots * Self.slotWords
    }

    /// Lays out a zeroed region. Done once, by its creator.
    public convenience init(formatting region: SharedRegion, slots: Int = slotsDefault, slabs: Int) {
        precondition(slots >= 1 && slabs >= 1 && region.byteCount >= Self.byteCount(slots: slots, slabs: slabs), "AgentRegion layout")
        self.init(region, slots: slots, slabs: slabs)
        let header = unsafe region.words(from: 0, count: Self.headerWords)
        unsafe header[1].store(UInt64(slots), ordering: .relaxed)
        unsafe header[2].store(UInt64(slabs), ordering: .relaxed)
        unsafe header[0].store(Self.magic, ordering: .releasing)
    }

    /// What another process laid out; nil: it can't be read as that.
    public convenience init?(opening region: SharedRegion) {
        guard region.wordCount >= Self.headerWords else { return nil }
        let header = unsafe region.words(from: 0, count: Self.headerWords)
        guard unsafe header[0].load(ordering: .acquiring) == Self.magic else { return nil }
        let slots = Int(clamping: unsafe header[1].load(ordering: .relaxed))
        let slabs = Int(clamping: unsafe header[2].load(ordering: .relaxed))
        guard (1...1 << 20).contains(slots), (1...1 << 16).contains(slabs), region.byteCount >= Self.byteCount(slots: slots, slabs: slabs)
        else { return nil }
        self.init(region, slots: slots, slabs: slabs)
    }

    // MARK: Agents

    /// The key of an endpoint.
    public static func key(_ endpoint: Span<UInt8>) -> UInt64 {
        var hash = FNV.hash64(endpoint)
        hash = (hash ^ hash >> 33) &* 0xff51_afd7_ed55_8ccd
        return max(hash ^ hash >> 33, 2)
    }

    private func home(_ key: UInt64) -> Int { Int(key >> 20) % slotCount }

    /// Claims a slot for a session that the worker is about to register; `open` follows. nil: there is no room. `agent` is not 0.
    public func claim(_ key: UInt64, agent: UInt64, worker: UInt32, _ traits: AgentTraits = []) -> AgentPlace? {
        let home = home(key)
        for step in 0..<min(Self.reachMax, slotCount) {
            let slot = (home + step) % slotCount
            let words = unsafe words(slot)
            guard unsafe words[Word.key].load(ordering: .relaxed) == 0,
                unsafe words[Word.key].compareExchange(expected: 0, desired: Self.claimed, ordering: .acquiringAndReleasing).exchanged
            else { continue }
            unsafe words[Word.agent].store(agent, ordering: .relaxed)
            if traits.checksVisitors {
                unsafe journal(Self.supervisorSlab, slot).pointee.store(agent & ~0xffff_ffff | UInt64(traits.listener), ordering: .relaxed)
            }
            unsafe words[Word.worker].store(UInt64(traits.union(.pending).slotForm) << 32 | UInt64(worker), ordering: .releasing)
            for word in Word.running...Word.sent { unsafe words[word].store(0, ordering: .relaxed) }
            _ = unsafe region.words(from: reachStart + home, count: 1)[0].max(UInt64(step + 1), ordering: .relaxed)
            unsafe words[Word.key].store(key, ordering: .releasing)
            return AgentPlace(slot: slot, agent: agent)
        }
        return nil
    }

    /// The session takes requests from now on.
    public func open(_ place: AgentPlace) { set(.pending, of: place, to: false) }

    /// The agent said whether its service is healthy.
    public func setHealth(_ place: AgentPlace, isGood: Bool) { set(.unhealthy, of: place, to: !isGood) }

    private func set(_ trait: AgentTraits, of place: AgentPlace, to isSet: Bool) {
        guard isOwn(place) else { return }
        let bit = trait.rawValue << 32
        let word = unsafe words(place.slot).advanced(by: Word.worker)
        if isSet {
            _ = unsafe word.pointee.bitwiseOr(bit, ordering: .relaxed)
        } else {
            _ = unsafe word.pointee.bitwiseAnd(~bit, ordering: .relaxed)
        }
    }

    /// The session takes nothing new. What runs is not counted any more.
    public func free(_ place: AgentPlace) {
        if isOwn(place) { unsafe words(place.slot)[Word.key].store(0, ordering: .releasing) }
    }

    /// The agents of the endpoint.
    public func places(of key: UInt64) -> [AgentPlace] {
        let home = home(key)
        var found: [AgentPlace] = []
        for step in 0..<reach(home) {
            let slot = (home + step) % slotCount
            let words = unsafe words(slot)
            guard unsafe words[Word.key].load(ordering: .acquiring) == key else { continue }
            found.append(AgentPlace(slot: slot, agent: unsafe words[Word.agent].load(ordering: .relaxed)))
        }
        return found
    }

    /// Whether the agent was silent when its slot was freed. False if the slot has been claimed again.
    public func endedSilent(_ key: UInt64, agent: UInt64) -> Bool { traits(key, agent: agent, isFreed: true)?.contains(.silent) ?? false }

    /// The agent's traits, even while its session moves or after it has ended. Nil once its slot has been claimed again.
    public func lastTraits(_ key: UInt64, agent: UInt64) -> AgentTraits? {
        traits(key, agent: agent, isFreed: false) ?? traits(key, agent: agent, isFreed: true)
    }

    private func traits(_ key: UInt64, agent: UInt64, isFreed: Bool) -> AgentTraits? {
        let home = home(key)
        for step in 0..<reach(home) {
            let slot = (home + step) % slotCount
            let words = unsafe words(slot)
            guard unsafe words[Word.agent].load(ordering: .acquiring) == agent,
                unsafe words[Word.key].load(ordering: .acquiring) == (isFreed ? 0 : key)
            else { continue }
            let traits = traits(at: AgentPlace(slot: slot, agent: agent))
            // Another worker may have claimed the slot meanwhile.
            if unsafe words[Word.agent].load(ordering: .relaxed) == agent { return traits }
        }
        return nil
    }

    private func traits(at place: AgentPlace) -> AgentTraits {
        let traits = AgentTraits(slotForm: UInt32(unsafe words(place.slot)[Word.worker].load(ordering: .acquiring) >> 32))
        guard traits.checksVisitors else { return traits }
        let noted = unsafe journal(Self.supervisorSlab, place.slot).pointee.load(ordering: .relaxed)
        return traits.with(listener: UInt32(truncatingIfNeeded: noted))
    }

    private func reach(_ home: Int) -> Int {
        min(Int(clamping: unsafe region.words(from: reachStart + home, count: 1)[0].load(ordering: .relaxed)), slotCount)
    }

    private func isOwn(_ place: AgentPlace) -> Bool {
        let words = unsafe words(place.slot)
        return unsafe words[Word.key].load(ordering: .acquiring) > Self.claimed && words[Word.agent].load(ordering: .relaxed) == place.agent
    }

    /// How busy the agent is; nil: its session is gone.
    public func load(_ place: AgentPlace) -> AgentLoad? {
        guard isOwn(place) else { return nil }
        let words = unsafe words(place.slot)
        func read(_ word: Int) -> UInt64 { unsafe words[word].load(ordering: .relaxed) }
        // A worker that ended in the middle of a step may have left it at one too few.
        let running = Int64(bitPattern: read(Word.running) &+ read(Word.sent))
        return AgentLoad(
            worker: UInt32(truncatingIfNeeded: read(Word.worker)), traits: traits(at: place),
            running: UInt64(max(0, running)), turns: read(Word.turns),
            pausedUntil: read(Word.pausedUntil))
    }

    // MARK: What it serves

    /// It is the agent's turn: before another worker has counted the request, others are chosen.
    public func chosen(_ place: AgentPlace, turns: UInt64) {
        if isOwn(place) { unsafe words(place.slot)[Word.turns].store(turns, ordering: .relaxed) }
    }

    /// So many requests go to the agent's worker, which finds out by `takeSent` whom they are for.
    public func addSent(_ count: UInt64, to place: AgentPlace) {
        if isOwn(place) { _ = unsafe words(place.slot)[Word.sent].wrappingAdd(count, ordering: .relaxed) }
    }

    /// The agent has had so many more turns.
    public func addTurns(_ count: UInt64, to place: AgentPlace) {
        if isOwn(place) { _ = unsafe words(place.slot)[Word.turns].wrappingAdd(count, ordering: .relaxed) }
    }

    /// Whether another worker sent a request for the agent; it is taken by that. One that got lost on its way makes the agent the next
    /// one's, which does no harm.
    public func takeSent(_ place: AgentPlace) -> Bool {
        let word = unsafe words(place.slot).advanced(by: Word.sent)
        let sent = unsafe word.pointee.load(ordering: .relaxed)
        guard sent > 0, isOwn(place) else { return false }
        return unsafe word.pointee.compareExchange(expected: sent, desired: sent - 1, ordering: .relaxed).exchanged
    }

    /// The agent gets a request or a connection from the process with the slab.
    public func begin(_ place: AgentPlace, slab: Int, count added: UInt64 = 1) {
        guard isOwn(place) else { return }
        let words = unsafe words(place.slot)
        _ = unsafe words[Word.running].wrappingAdd(added, ordering: .relaxed)
        let journal = unsafe journal(slab, place.slot)
        let noted = unsafe journal.pointee.load(ordering: .relaxed)
        let count = noted >> 32 == place.agent >> 32 ? noted & 0xffff_ffff : 0
        unsafe journal.pointee.store((place.agent & ~0xffff_ffff) | min(count + added, 0xffff_ffff), ordering: .relaxed)
    }

    /// That is over.
    public func end(_ place: AgentPlace, slab: Int, count: UInt64 = 1) {
        let journal = unsafe journal(slab, place.slot)
        let noted = unsafe journal.pointee.load(ordering: .relaxed)
        guard noted >> 32 == place.agent >> 32, noted & 0xffff_ffff > 0 else { return }
        let ended = min(count, noted & 0xffff_ffff)
        unsafe journal.pointee.store(noted - ended, ordering: .relaxed)
        if isOwn(place) { _ = unsafe words(place.slot)[Word.running].wrappingSubtract(ended, ordering: .relaxed) }
    }

    // MARK: Agents whose service is not there

    /// The agent could not reach its service: it gets nothing for a while, twice as long each time. The time; nil: it is paused already, for
    /// a request that was there at the same time.
    public func failed(_ place: AgentPlace, now: UInt64) -> UInt64? {
        guard isOwn(place) else { return nil }
        let words = unsafe words(place.slot)
        let before = unsafe words[Word.pausedUntil].load(ordering: .relaxed)
        if before > now, before & Self.trial == 0 { return nil }
        let failures = unsafe words[Word.failures].load(ordering: .relaxed) &+ 1
        let pause = min(Self.pauseFirst << min(failures - 1, 10), Self.pauseMax)
        let end = (now &+ pause) & ~Self.trial
        guard unsafe words[Word.pausedUntil].compareExchange(expected: before, desired: end, ordering: .relaxed).exchanged else {
            return nil
        }
        unsafe words[Word.failures].store(failures, ordering: .relaxed)
        return pause
    }

    /// The agent's service closed a connection in place of an answer. Returns whether it has done nothing else lately.
    public func dropped(_ place: AgentPlace) -> Bool {
        guard let traits = load(place)?.traits else { return false }
        set(traits.contains(.droppedTwo) ? .droppedThree : traits.contains(.droppedOne) ? .droppedTwo : .droppedOne, of: place, to: true)
        return traits.contains(.droppedTwo)
    }

    public func forgetDrops(_ place: AgentPlace) {
        let word = unsafe words(place.slot)[Word.worker].load(ordering: .relaxed)
        if word >> 32 & AgentTraits.drops.rawValue != 0 { set(.drops, of: place, to: false) }
    }

    /// The agent's session is silent, and may be dead: others get its requests until it `answered`, or its session has ended for good. Whether that
    /// is news.
    public func fellSilent(_ place: AgentPlace, now: UInt64) -> Bool {
        guard isOwn(place) else { return false }
        let words = unsafe words(place.slot)
        unsafe words[Word.pausedUntil].store((now &+ Self.pauseMax) & ~Self.trial, ordering: .relaxed)
        return unsafe words[Word.failures].exchange(1, ordering: .relaxed) == 0
    }

    /// Notes whether the agent's session owes an answer.
    public func setSilent(_ place: AgentPlace, _ isSilent: Bool) { set(.silent, of: place, to: isSilent) }

    /// In the end of a pause: one request tries the agent meanwhile.
    private static let trial: UInt64 = 1

    /// Whether this request is the one that tries an agent whose pause is over. The others find it paused once more.
    public func beginTrial(_ place: AgentPlace, now: UInt64) -> Bool {
        let word = unsafe words(place.slot).advanced(by: Word.pausedUntil)
        let before = unsafe word.pointee.load(ordering: .relaxed)
        guard before != 0, before <= now else { return before == 0 }
        return unsafe word.pointee.compareExchange(expected: before, desired: (now &+ Self.pauseFirst) | Self.trial, ordering: .relaxed)
            .exchanged
    }

    /// The agent's service answered. Whether that is news.
    public func answered(_ place: AgentPlace) -> Bool {
        let words = unsafe words(place.slot)
        guard unsafe words[Word.failures].load(ordering: .relaxed) != 0, isOwn(place) else { return false }
        unsafe words[Word.pausedUntil].store(0, ordering: .relaxed)
        return unsafe words[Word.failures].exchange(0, ordering: .relaxed) != 0
    }

    private static let pauseFirst: UInt64 = 1_000_000_000
    private static let pauseMax: UInt64 = 30_000_000_000

    // MARK: The end of a worker

    /// Takes off what the process with the slab had running, and frees the slots of the sessions that it had as `worker`. It must be gone.
    public func clear(slab: Int, worker: UInt32) {
        for slot in region.touchedRows(from: slotStart, rowWords: Self.slotWords, count: slotCount).joined() {
            let journal = unsafe journal(slab, slot)
            let noted = unsafe journal.pointee.load(ordering: .relaxed)
            let words = unsafe words(slot)
            let key = unsafe words[Word.key].load(ordering: .acquiring)
            if noted != 0 {
                unsafe journal.pointee.store(0, ordering: .relaxed)
                if key > Self.claimed, unsafe words[Word.agent].load(ordering: .relaxed) >> 32 == noted >> 32 {
                    _ = unsafe words[Word.running].wrappingSubtract(noted & 0xffff_ffff, ordering: .relaxed)
                }
            }
            if key != 0, unsafe words[Word.worker].load(ordering: .relaxed) & 0xffff_ffff == UInt64(worker) {
                unsafe words[Word.key].store(0, ordering: .releasing)
            }
        }
    }

    private func words(_ slot: Int) -> UnsafeMutablePointer<Atomic<UInt64>> {
        precondition(slot >= 0 && slot < slotCount, "no such agent slot")
        return unsafe region.words(from: slotStart + slot * Self.slotWords, count: Self.slotWords)
    }

    private func journal(_ slab: Int, _ slot: Int) -> UnsafeMutablePointer<Atomic<UInt64>> {
        precondition(slab >= 0 && slab < slabCount && slot >= 0 && slot < slotCount, "no such journal")
        return unsafe region.words(from: journalStart + slab * slotCount + slot, count: 1)
    }
}
