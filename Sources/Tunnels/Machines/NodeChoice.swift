// Decides which addresses of a server's name a connection tries, and when. Each address may be another node. Pure; `AddressRace` dials.
//
// A TCP handshake shows how near a node is, but not whether it works: the kernel of a hung node still accepts connections.
// So an address that failed after its handshake is demoted, and starts well after the others.
// Silence alone proves no failure, because this machine's own router may have forgotten the connection.

internal import PikoBase
internal import PikoReactor

/// The addresses of one dial, best first.
struct DialPlan: Equatable {
    struct Step: Equatable {
        let address: SocketAddress
        /// How long after the previous step it starts, unless all earlier steps have failed by then.
        let delay: Duration
    }

    /// How long a connected address waits for a better one. Equally near nodes thus share the agents in the order of DNS.
    static let tolerance = Duration.milliseconds(20)

    private(set) var steps: [Step] = []
    /// The address that goes first whatever its distance.
    fileprivate(set) var favourite: SocketAddress?

    /// Whether the dial will find out which node is nearest.
    var measuresDistance: Bool { favourite == nil && steps.dropFirst().contains { $0.delay == .zero } }

    /// The best of the connected addresses; `roundTrip` is nil for the others. A busy process hears of near and far ones at once.
    func best(roundTrip: (SocketAddress) -> Duration?) -> SocketAddress? {
        var connected: [(address: SocketAddress, time: Duration)] = []
        for step in steps {
            if step.delay > .zero, !connected.isEmpty { break }
            if let time = roundTrip(step.address) { connected.append((step.address, time)) }
        }
        guard let fastest = connected.map({ $0.time }).min() else { return nil }
        return connected.first { $0.time <= fastest + Self.tolerance }?.address
    }

    /// Adds addresses that start together.
    fileprivate mutating func add(_ addresses: [SocketAddress], after delay: Duration) {
        var delay = steps.isEmpty ? .zero : delay
        for address in addresses.prefix(DialMachine.addressesMax) {
            steps.append(Step(address: address, delay: delay))
            delay = .zero
        }
    }
}

/// What connections have learned about the addresses of one name.
struct NodeChoice {
    enum Fault {
        /// The peer answered a request with an error.
        case refused
        /// The peer accepted TCP, and then failed TLS or gave no answer.
        case failed
    }

    private struct Demotion {
        let address: SocketAddress
        let fault: Fault
        let time: Instant
    }

    static let demotionTime = Duration.seconds(300)
    /// Long enough for a handshake with a distant node, even if its first packet is lost.
    static let headStart = Duration.milliseconds(1_500)
    /// How long other listeners use the winner of a race.
    static let winnerTime = Duration.seconds(5)
    /// A suspect has this long to accept a session, and four round trips more.
    private static let suspectTime = Duration.seconds(2)
    private static let demotionsMax = 4 * DialMachine.addressesMax

    /// Oldest first.
    private var demotions: [Demotion] = []
    /// The addresses whose sessions fell silent, and when. Oldest first.
    private var suspects: [(address: SocketAddress, time: Instant)] = []
    private var winner: SocketAddress?
    private var wonAt = Instant(nanoseconds: 0)
    /// Its family goes first, so that broken IPv6 delays only the first connection.
    private var lastGood: SocketAddress?

    // MARK: Plans

    /// The plan for a session. `addresses` are in the order of DNS. `home` is the node of a healthy session that is being replaced.
    func nearest(of addresses: [SocketAddress], home: SocketAddress?, now: Instant) -> DialPlan {
        var plan = DialPlan()
        let trusted = addresses.filter { !isDemoted($0, now: now) }
        if let home, addresses.contains(home) {
            plan.favourite = home
        } else if let winner, now - wonAt < Self.winnerTime, trusted.contains(winner) {
            plan.favourite = winner
        }
        if let favourite = plan.favourite { plan.add([favourite], after: .zero) }

        let others = trusted.filter { $0 != plan.favourite }
        let startsWithIPv4 = (plan.favourite ?? lastGood ?? addresses.first)?.isIPv4
        plan.add(others.filter { $0.isIPv4 == startsWithIPv4 }, after: Self.headStart)
        // A demoted node must not win with its address of the other family.
        let hasDemoted = addresses.contains { $0.isIPv4 == startsWithIPv4 && !trusted.contains($0) }
        plan.add(others.filter { $0.isIPv4 != startsWithIPv4 }, after: hasDemoted ? Self.headStart : DialMachine.stagger)
        addDemoted(of: addresses, to: &plan, now: now)
        return plan
    }

    /// The plan for a client, which tries one address after another.
    func inTurn(_ addresses: [SocketAddress], now: Instant) -> DialPlan {
        var plan = DialPlan()
        for address in addresses where !isDemoted(address, now: now) {
            plan.add([address], after: DialMachine.stagger)
        }
        addDemoted(of: addresses, to: &plan, now: now)
        return plan
    }

    private func addDemoted(of addresses: [SocketAddress], to plan: inout DialPlan, now: Instant) {
        for demotion in demotions where now - demotion.time < Self.demotionTime {
            let address = demotion.address
            guard addresses.contains(address), address != plan.favourite else { continue }
            // An address of the other family is often the same server, over a path that may never work.
            let hasAlternative = plan.steps.contains { $0.address.isIPv4 == address.isIPv4 }
            let waitsLong = hasAlternative || demotion.fault == .failed
            plan.add([address], after: waitsLong ? Self.headStart : DialMachine.stagger)
        }
    }

    func isDemoted(_ address: SocketAddress, now: Instant) -> Bool {
        demotions.contains { $0.address == address && now - $0.time < Self.demotionTime }
    }

    /// How long the winner of a race has from its TCP handshake until its answer. Nil: as long as usual.
    func answerLimit(at address: SocketAddress, roundTrip: Duration, now: Instant) -> Duration? {
        let isSuspect = suspects.contains { $0.address == address && now - $0.time < Self.demotionTime }
        // A demoted address has won because no other answers, so leaving it gains nothing.
        guard isSuspect, !isDemoted(address, now: now) else { return nil }
        return Self.suspectTime + roundTrip * 4
    }

    // MARK: Events

    /// A session has fallen silent. Its address races as before, but the node must soon accept the next session.
    /// A TLS handshake proves too little, because it may end at a terminator in front of the node.
    mutating func suspect(_ address: SocketAddress, now: Instant) {
        suspects.removeAll { $0.address == address }
        if suspects.count == Self.demotionsMax { suspects.removeFirst() }
        suspects.append((address, now))
    }

    /// A dial with that plan has chosen the address.
    mutating func won(_ address: SocketAddress, in plan: DialPlan, now: Instant) {
        guard address != plan.favourite else { return }
        winner = address
        wonAt = now
    }

    mutating func demote(_ address: SocketAddress, for fault: Fault, now: Instant) {
        demotions = demotions.filter { $0.address != address }
        if demotions.count == Self.demotionsMax { demotions.removeFirst() }
        demotions.append(Demotion(address: address, fault: fault, time: now))
    }

    /// The address has served an attempt that began at `start`. A later fault still counts.
    mutating func worked(_ address: SocketAddress, since start: Instant) {
        lastGood = address
        suspects.removeAll { $0.address == address && $0.time <= start }
        demotions = demotions.filter { $0.address != address || $0.time > start }
    }

    /// No address answers so far. This machine's network is probably down, which also explains silent sessions.
    mutating func stalled() {
        winner = nil
        suspects = []
    }

    /// A dial has reached no address, so none is worse than the others.
    mutating func reachedNobody() {
        winner = nil
        suspects = []
        demotions = []
    }
}
