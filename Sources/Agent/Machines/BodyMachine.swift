// Decides what becomes of a connection after a request that has a body or can't be repeated. Pure.
//
// A service that leaves a body unread takes it for the next request, and shows it to the next visitor. Its status says nothing about
// that, so such a request is its connection's last. Only a busy service that has passed the `BodyProbe` keeps its connections.

internal import PikoBase

/// How busy one service is with such requests, and its latest verdict.
struct BodyMachine {
    enum Decision {
        case keep
        case close
        /// Close, but let the service go first if it says that it will. The side that closes first holds a port for a minute.
        case awaitClose
        /// Probe the service, call `probeEnded`, and ask again.
        case probe
    }

    private static let verdictTime = Duration.seconds(60)
    private static let renewalTime = Duration.seconds(45)
    private static let probeIntervalMin = Duration.seconds(1)

    /// The service is busy while its requests exceed this budget.
    private var requests = CloseBudget(burstMax: 1_000)
    private var isProbing = false
    private var verdictAt = Instant(nanoseconds: 0)
    private var passedUntil = Instant(nanoseconds: 0)
    private var nextProbe = Instant(nanoseconds: 0)

    mutating func decide(now: Instant) -> Decision {
        let isBusy = !requests.take(now: now)
        if isBusy, !isProbing, now >= nextProbe {
            isProbing = true
            return .probe
        }
        if now < passedUntil { return .keep }
        return isBusy ? .awaitClose : .close
    }

    mutating func probeEnded(hasPassed: Bool, now: Instant) {
        isProbing = false
        verdictAt = now
        passedUntil = hasPassed ? now + Self.verdictTime : now
        nextProbe = now + (hasPassed ? Self.renewalTime : Self.verdictTime)
    }

    /// Another program may have taken the service's place.
    mutating func endPass(now: Instant) {
        guard now < passedUntil else { return }
        passedUntil = now
        nextProbe = verdictAt + Self.probeIntervalMin
    }
}
