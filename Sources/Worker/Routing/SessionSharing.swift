// Decides whether small requests use an agent's session although a data connection is idle. Pure; `CarrierChoice` asks.
//
// Requests that arrive in the same turn of the loop then share packets and TLS records. A lone request gains nothing. A large response
// costs more in the session, and delays the others, as a lost packet does.

import PikoBase

/// What one worker has seen of one tunnel's traffic.
final class SessionSharing {
    /// The session's totals.
    struct Sample {
        var bytes: UInt64
        /// It may wrap around.
        var losses: UInt32
        /// The fastest ping. Unlike TCP's own measure, it sees past a load balancer.
        var roundTrip: Duration?
    }

    private static let largeBytes: UInt64 = 32_768
    /// Sharing needs this many small responses in a row.
    private static let smallRunMin = 64
    /// A request raises the score by `companyScore` if it follows another in the same turn, and lowers it by one otherwise.
    private static let companyScore = 4
    private static let scoreMin = 32
    private static let scoreMax = 64
    static let longRoundTrip = Duration.milliseconds(10)
    private static let pauseTime = Duration.seconds(10)
    private static let reviewInterval = Duration.milliseconds(100)
    /// An older sample says nothing about the present.
    private static let sampleLife = Duration.seconds(1)
    /// A busy peer causes single retransmissions without any loss.
    private static let lossesMax: UInt32 = 2
    /// What the heads of one exchange may take. More than `transferBytes` beyond the small exchanges is a running transfer.
    private static let headBytes: UInt64 = 8_192
    private static let transferBytes: UInt64 = 262_144
    /// A cut resets its stream, and an agent ends a session with too many resets (`YamuxLimits.churnMax`).
    private static let cutsPerSecondMax = 100

    private var cuts = 0
    private var cutsCountUntil = Instant(nanoseconds: 0)
    private var score = 0
    private var lastArrival = Instant.never
    private var smallRun = 0
    private var pausedUntil = Instant(nanoseconds: 0)
    /// Whether any answer has come within `longRoundTrip`.
    private(set) var isNear = false
    private var lastReview: (time: Instant, sample: Sample)?
    /// What the small exchanges since the last review can account for.
    private var expectedBytes: UInt64 = 0

    /// Notes a request that could share the session, and returns whether it should. `now`: the time of the loop's turn.
    func admits(at now: Instant, sample: () -> Sample) -> Bool {
        score = now == lastArrival ? min(score + Self.companyScore, Self.scoreMax) : max(score - 1, 0)
        lastArrival = now
        guard score >= Self.scoreMin, smallRun >= Self.smallRunMin, now >= pausedUntil else { return false }
        let isDue = lastReview.map { now >= $0.time + Self.reviewInterval } ?? true
        if isDue { review(sample(), at: now) }
        return isNear && now >= pausedUntil
    }

    /// A response began, by either transport. `wait`: the time since its request.
    func responseBegan(length: UInt64?, after wait: Duration, at now: Instant) {
        if wait < Self.longRoundTrip { isNear = true }
        if let length, length >= Self.largeBytes { pause(at: now) }
    }

    func responseEnded(bytes: UInt64, wasInSession: Bool, at now: Instant) {
        guard bytes < Self.largeBytes else { return pause(at: now) }
        smallRun = min(smallRun + 1, Self.smallRunMin)
        if wasInSession { expectedBytes &+= bytes + Self.headBytes }
    }

    func exchangeWasCut(at now: Instant) {
        if now >= cutsCountUntil {
            cutsCountUntil = now + Duration.seconds(1)
            cuts = 0
        }
        cuts += 1
        if cuts > Self.cutsPerSecondMax { pause(at: now) }
    }

    private func review(_ sample: Sample, at now: Instant) {
        if let roundTrip = sample.roundTrip, roundTrip < Self.longRoundTrip { isNear = true }
        if let last = lastReview, now < last.time + Self.sampleLife {
            let hasTransfer = sample.bytes &- last.sample.bytes > expectedBytes &+ Self.transferBytes
            let isLossy = sample.losses &- last.sample.losses > Self.lossesMax
            if hasTransfer || isLossy { pause(at: now) }
        }
        lastReview = (now, sample)
        expectedBytes = 0
    }

    private func pause(at now: Instant) {
        smallRun = 0
        pausedUntil = now + Self.pauseTime
    }
}
