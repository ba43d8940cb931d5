// The life of one listener: the tunnel that offers one endpoint to the server. Pure: events and the time go in, one action
// comes out, and `Listener` (the shell) performs it on sockets.
//
// The rule above all: a listener that has not been told to stop always comes back. A server that restarts, a token that
// expired, a load balancer that answers 404 for a minute: whatever the reason, the next attempt follows. Piko's own refusal
// (401, 403 …) is tried again as well, but with the longest wait at once, so
// that a wrong token costs the server four requests a minute, and fewer as time passes (`Outage`).
//
// Make before break: when the server says go-away, a new session is opened beside the current one, which serves until then:
// a server that only asks to go elsewhere still sends streams through it. Then it is retired (it finishes its streams). At most
// `retiredSessionsMax` retired sessions live; beyond that the oldest is closed.
//
// The waits start over only after a session that lasted `stableAfter`. But no wait is longer than the session before it was, or
// half a second when that was less: workers of the server that end one after the other, each with what it had, don't keep an
// agent away for long. A server that accepts and drops at once is asked twice a second.

internal import PikoBase

/// The decisions of one listener.
///
///     idle ──start──► connecting ──opened──► connected
///                      ▲      │                  │  │
///                      │      │ failed       lost │  │ peerWentAway
///                 timerFired  ▼                  │  ▼
///                      └── waiting ◄─────────────┘ replacing ──opened──► connected, and the one before is retired
///
///                                                        (or ──peerReturned──► connected)
///
///     any of these ──stop──► stopping (retired sessions finish) ──last one ended──► finished
///     any          ──abandon──► finished
package struct ListenerMachine {
    package struct Limits: Equatable {
        var backoff = Backoff.Limits()
        /// A session that lived this long proves that the server is well: the waits start over.
        var stableAfter: Duration = .seconds(10)
        /// After a session that lived this long the wait is no longer than its life; after a shorter one, no longer than `lostWaitMax`.
        var boundsAfter: Duration = .milliseconds(100)
        var lostWaitMax: Duration = .milliseconds(500)
        /// A server that asks to go elsewhere after that long is obeyed at once.
        var obeysAfter: Duration = .seconds(1)
        /// Each generation of a server's workers may keep one for a long stream, and a server has at most 64 generations.
        var retiredSessionsMax = 64

        package init() {}
    }

    /// Why an attempt to connect failed.
    enum ConnectFailure: Equatable {
        /// No answer: no address, refused, timed out, or an answer that is no WebSocket upgrade.
        case unreachable
        /// The server answered with this status instead of the upgrade.
        case refused(status: Int)
        case suspended
        /// The node is drained or stopping.
        case draining
        /// Something in front of the server answered in its place, like a CDN's 521 or an ingress's 404.
        case outage

        /// Whether it may go on until a person changes something. 429 is a quota.
        var mayLast: Bool { !isTransient || self == .suspended || self == .refused(status: 429) }

        /// Whether the next attempt may well succeed by itself.
        var isTransient: Bool {
            switch self {
            case .unreachable, .suspended, .draining, .outage: true
            case .refused(let status): [408, 429, 500, 502, 503, 504].contains(status)
            }
        }
    }

    enum Event: Equatable {
        case start
        /// The attempt made a session, which is the current one from now on.
        case opened
        /// `isSpare`: the failure may pass by itself, and another tunnel of the listener works meanwhile.
        case failed(ConnectFailure, isSpare: Bool = false)
        /// Another tunnel of the listener was lost, or is to be replaced.
        case partnerLeft
        /// The current session ended.
        case lost
        /// The server asks, on the current session, to go elsewhere.
        case peerWentAway
        /// The current session, which another was to replace, is well after all.
        case peerReturned
        /// A retired session ended.
        case retiredEnded
        /// The wait that an action asked for is over.
        case timerFired
        /// Finish what runs and end.
        case stop
        /// End at once.
        case abandon
    }

    /// What follows once the current session is retired.
    enum AfterRetirement: Equatable { case nothing, cancelConnect, cancelWait }

    enum Action: Equatable {
        case none
        case connect
        /// Send `timerFired` after this time.
        case wait(Duration)
        /// Say go-away on the current session, let its streams finish and close it; then what `next` says.
        case retire(closingOldest: Bool, next: AfterRetirement)
        /// The same on the session that was the current one before the one that was just opened.
        case retirePrevious(closingOldest: Bool)
        /// Give up the attempt that is under way.
        case cancelConnect
        /// Cancel the timer.
        case cancelWait
        /// Close everything at once.
        case closeAll
    }

    private enum State: Equatable {
        case idle
        case connecting
        case connected(since: Instant)
        /// As `connected`, while another session is to take its place: an attempt is under way, or waited for.
        case replacing(since: Instant, isConnecting: Bool)
        case waiting
        case stopping
        case finished
    }

    private let limits: Limits
    private var state = State.idle
    private var backoff: Backoff
    private(set) var outage = Outage()
    /// Sessions that said go-away and live on until their streams are done.
    private(set) var retiredCount = 0

    init(limits: Limits = Limits(), seed: UInt64) {
        self.limits = limits
        backoff = Backoff(limits: limits.backoff, seed: seed)
    }

    /// Whether nothing is left and nothing will follow.
    var isFinished: Bool { state == .finished }

    /// Whether requests can reach the service now.
    var isConnected: Bool {
        switch state {
        case .connected, .replacing: true
        case .idle, .connecting, .waiting, .stopping, .finished: false
        }
    }

    /// Whether there is a session, and none is to replace it.
    var isSettled: Bool {
        if case .connected = state { return true }
        return false
    }

    /// The one transition function. An event that can't happen in a state (a late completion) changes nothing.
    mutating func handle(_ event: Event, now: Instant) -> Action {
        switch (state, event) {
        case (.idle, .start), (.waiting, .timerFired):
            state = .connecting
            return .connect
        case (.connecting, .opened):
            state = .connected(since: now)
            outage = Outage()
            return .none
        case (.connecting, .failed(let failure, let isSpare)):
            state = .waiting
            if !isSpare, outage.returnsAtOnce(after: failure) { return .wait(backoff.withJitter(limits.backoff.firstWait)) }
            return .wait(outage.wait(after: failure, isSpare: isSpare, &backoff, now: now))
        case (.waiting, .partnerLeft), (.replacing(_, false), .partnerLeft):
            return endSpareOutage() ? .wait(backoff.next()) : .none
        case (.connecting, .partnerLeft), (.replacing(_, true), .partnerLeft):
            _ = endSpareOutage()
            return .none
        case (.connected(let since), .lost), (.replacing(let since, false), .lost):
            state = .waiting
            // The session itself may have been the reason for refusing its replacement.
            outage = Outage()
            let lived = now - since
            if lived >= limits.stableAfter { backoff.reset() }
            return .wait(backoff.next(atMost: lived >= limits.boundsAfter ? lived : limits.lostWaitMax))
        case (.connected(let since), .peerWentAway):
            return replace(since: since, now: now)
        case (.replacing(let since, let isConnecting), .peerReturned):
            state = .connected(since: since)
            outage = Outage()
            return isConnecting ? .cancelConnect : .cancelWait
        case (.replacing(let since, false), .timerFired):
            state = .replacing(since: since, isConnecting: true)
            return .connect
        case (.replacing(_, true), .opened):
            state = .connected(since: now)
            outage = Outage()
            return .retirePrevious(closingOldest: countRetired())
        case (.replacing(let since, true), .failed(let failure, let isSpare)):
            state = .replacing(since: since, isConnecting: false)
            return .wait(outage.wait(after: failure, isSpare: isSpare, &backoff, now: now))
        case (.replacing(let since, true), .lost):
            state = .connecting
            outage = Outage()
            if now - since >= limits.stableAfter { backoff.reset() }
            return .none
        case (.connected, .stop):
            state = .stopping
            return .retire(closingOldest: countRetired(), next: .nothing)
        case (.replacing(_, let isConnecting), .stop):
            state = .stopping
            return .retire(closingOldest: countRetired(), next: isConnecting ? .cancelConnect : .cancelWait)
        case (.connecting, .stop): return stopWithoutSession(.cancelConnect)
        case (.waiting, .stop): return stopWithoutSession(.cancelWait)
        case (.idle, .stop):
            state = .finished
            return .none
        case (.stopping, .retiredEnded):
            retiredCount -= 1
            if retiredCount == 0 { state = .finished }
            return .none
        case (.idle, .retiredEnded), (.connecting, .retiredEnded), (.connected, .retiredEnded), (.replacing, .retiredEnded),
            (.waiting, .retiredEnded):
            precondition(retiredCount > 0, "a session that was never retired ended as a retired one")
            retiredCount -= 1
            return .none
        case (.finished, _):
            return .none
        case (_, .abandon):
            state = .finished
            retiredCount = 0
            return .closeAll
        case (.idle, _), (.connecting, _), (.connected, _), (.replacing, _), (.waiting, _), (.stopping, _):
            return .none
        }
    }

    /// A server that drains deserves a new session at once: another node or worker takes it, and the one before is served until
    /// then. One that sends sessions away as soon as they are there is approached with growing waits.
    private mutating func replace(since: Instant, now: Instant) -> Action {
        let lived = now - since
        guard lived >= limits.obeysAfter else {
            state = .replacing(since: since, isConnecting: false)
            return .wait(backoff.next())
        }
        if lived >= limits.stableAfter { backoff.reset() }
        state = .replacing(since: since, isConnecting: true)
        return .connect
    }

    /// The listener needs its spare tunnel now. Returns whether this is one, and its waits start over.
    private mutating func endSpareOutage() -> Bool {
        guard outage.isSpare else { return false }
        outage = Outage()
        backoff.reset()
        return true
    }

    /// One more session is retired; whether the oldest must go. The shell calls it for a lost session that keeps its streams.
    mutating func countRetired() -> Bool {
        retiredCount += 1
        return retiredCount > limits.retiredSessionsMax
    }

    private mutating func stopWithoutSession(_ action: Action) -> Action {
        state = retiredCount == 0 ? .finished : .stopping
        return action
    }
}
