// Decides what becomes of a connection after a request that has a body or can't be repeated. Pure.
//
// A service that leaves a body unread takes it for the next request, and shows it to the next visitor. Its status says nothing about
// that, so such a request is its connection's last. Only a busy service that has passed the `BodyProbe` keeps its connections.
// Correct services act on `Connection: close`, so the request says that only where silence would do harm.

internal import PikoBase
internal import PikoTransport

/// How busy one service is with such requests, and its latest verdict.
struct BodyMachine {
    struct Request {
        /// Whether it has the `AdmissionMark`.
        var isAdmitted = true
        /// Many servers skip the bodies of other methods, and pass the probe, but expect none in a GET or HEAD.
        var isGetOrHead = false
    }

    enum Decision: Hashable {
        case proceed(HTTPUpstream.Ending)
        /// Probe the service, call `probeEnded`, and ask again.
        case probe
    }

    private static let verdictTime = Duration.seconds(60)
    private static let renewalTime = Duration.seconds(45)
    private static let probeIntervalMin = Duration.seconds(1)

    /// False with `max_idle_conns: 0`.
    private let mayKeepConnections: Bool
    /// The service is busy while its requests exceed this budget.
    private var requests = CloseBudget.afterBodies
    private var isProbing = false
    private var verdictAt = Instant(nanoseconds: 0)
    private var passedUntil = Instant(nanoseconds: 0)
    private var nextProbe = Instant(nanoseconds: 0)

    init(mayKeepConnections: Bool) { self.mayKeepConnections = mayKeepConnections }

    mutating func decide(_ request: Request, now: Instant) -> Decision {
        let isBusy = !requests.take(now: now)
        if mayKeepConnections, !request.isGetOrHead {
            if isBusy, !isProbing, now >= nextProbe {
                isProbing = true
                return .probe
            }
            if now < passedUntil { return .proceed(.keep) }
        }
        if isBusy { return .proceed(.byService) }
        return .proceed(request.isAdmitted && mayKeepConnections ? .silent : .announced)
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
