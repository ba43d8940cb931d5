// Makes agents of the original Piko connect elsewhere. They ignore a request to leave, and come back only after a session that broke.
// A drain, a shutdown, rebalancing and new workers all use this one procedure, which `ResetSchedule` times.

import PikoBase
import PikoReactor
import PikoTransport

/// The tunnels whose sessions end as soon as nothing runs on them.
final class Evictions {
    enum Reason {
        case newWorkers, drain, shutdown, rebalance
        /// The supervisor has refused the tunnel, so it gets no requests any more.
        case refusal
        /// The session is running out of stream IDs.
        case streamIDs
    }

    /// Where an agent could go.
    struct Prospects {
        var hasNewWorkers = false
        var hasOtherNode = false

        /// An agent stays unless it has a better place. If requests don't wait for it, it stays for as long as it can.
        func permit(_ reason: Reason, requestsWait: Bool) -> Bool {
            switch reason {
            case .newWorkers: hasNewWorkers && requestsWait
            case .drain: hasOtherNode && requestsWait
            case .shutdown, .rebalance: hasOtherNode
            case .streamIDs: requestsWait
            case .refusal: true
            }
        }
    }

    private final class Entry {
        let tunnel: Tunnel
        /// From when each reason counts.
        var reasons: [Reason: Instant] = [:]
        /// Nil until it is the tunnel's turn.
        var schedule: ResetSchedule?
        /// The streams that still ran at the end of the last hold.
        var longStreams: [YamuxChannel] = []

        init(_ tunnel: Tunnel) { self.tunnel = tunnel }
    }

    private let loop: Loop
    private var entries: [UInt64: Entry] = [:]
    private var settled: (() -> Void)?
    private lazy var timer = CallbackTimer(loop) { [unowned self] in advance() }
    var prospects: () -> Prospects = { Prospects() }
    /// Whether requests wait for an agent that has left.
    var requestsWait = true

    static let step = Duration.milliseconds(50)
    /// 200 handshakes a second leave the next worker most of its time for requests.
    static let agentsPerStep = 10
    /// Many agents raise that pace, so that their turn comes within a grace period.
    private static let shareDivisor = 100

    init(_ loop: Loop) { self.loop = loop }

    func add(_ tunnel: Tunnel, for reason: Reason, after delay: Duration = .zero) {
        let entry = entries[tunnel.id] ?? Entry(tunnel)
        entries[tunnel.id] = entry
        entry.reasons[reason] = loop.now + delay
        if reason == .shutdown {
            // The grace period may end at any stage, and leaves no time for long pauses.
            tunnel.poolsStreams = false
            entry.schedule = nil
        }
        if !timer.isScheduled { timer.schedule(after: Self.step) }
    }

    /// The tunnel ended, or went to another worker.
    func remove(_ tunnel: Tunnel) { entries[tunnel.id] = nil }

    func withdraw(_ reason: Reason) {
        for entry in entries.values { entry.reasons[reason] = nil }
    }

    /// Calls `done` once no agent is left that could go now.
    func whenSettled(_ done: @escaping () -> Void) {
        settled = done
        advance()
    }

    private func advance() {
        let prospects = prospects()
        var turns = max(Self.agentsPerStep, entries.count / Self.shareDivisor)
        var isSettled = true
        for entry in Array(entries.values) {
            guard entry.reasons.contains(where: { $0.value <= loop.now && prospects.permit($0.key, requestsWait: requestsWait) }) else {
                entry.schedule = nil
                serve(entry)
                if entry.reasons.isEmpty { remove(entry.tunnel) }
                continue
            }
            isSettled = false
            if entry.schedule == nil, turns > 0 {
                turns -= 1
                entry.schedule = ResetSchedule(now: loop.now)
            }
            advance(entry)
        }
        if isSettled { settled.take()?() }
        if !entries.isEmpty || settled != nil { timer.schedule(after: Self.step) }
    }

    private func advance(_ entry: Entry) {
        let load = load(of: entry)
        switch entry.schedule?.next(load, now: loop.now) {
        case nil, .serve?:
            serve(entry)
        case .hold?:
            entry.tunnel.isHeld = true
            entry.tunnel.poolsStreams = false
            if load == .idleStreams { entry.tunnel.closeIdleLogins() }
        case .reset?:
            remove(entry.tunnel)
            entry.tunnel.dismissForDrain()
        }
    }

    private func load(of entry: Entry) -> ResetSchedule.Load {
        while let stream = entry.longStreams.last {
            if Self.isRunning(stream) { return .longStream }
            entry.longStreams.removeLast()
        }
        if entry.tunnel.isUnused { return entry.tunnel.session?.streamCount == 0 ? .nothing : .idleStreams }
        // A held request would fail if it can't wait for the agent's return.
        return requestsWait ? .requests : .longStream
    }

    private func serve(_ entry: Entry) {
        guard entry.tunnel.isHeld else { return }
        entry.longStreams = entry.tunnel.session?.streams.filter(Self.isRunning) ?? []
        // A stream that served one request after another would look like a long one.
        for case let upstream as HTTPUpstream in entry.longStreams.compactMap(\.delegate) where !upstream.isDedicated { upstream.retire() }
        entry.tunnel.poolsStreams = entry.reasons[.shutdown] == nil
        entry.tunnel.isHeld = false
    }

    private static func isRunning(_ stream: YamuxChannel) -> Bool {
        stream.delegate != nil && (stream.delegate as? HTTPUpstream)?.isIdle != true
    }
}
