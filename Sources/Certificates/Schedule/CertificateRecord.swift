// What is stored about the attempts to get one name's next certificate, and when they call for the next one. Pure.

import PikoHelperJobs
import PikoJSON
internal import PikoMigrations

/// A restart or another node continues from this record.
struct CertificateRecord: Equatable {
    /// The CA and the end of the certificate that this record follows.
    var directory = ""
    var follows = UnixTime.zero
    /// The CA's time to renew, if it has named one.
    var renewAt = UnixTime.zero
    var checkAt = UnixTime.zero
    var failures: Int64 = 0
    var failedValidations: Int64 = 0
    /// The failures that waiting will not mend.
    var rejections: Int64 = 0
    var failedAt = UnixTime.zero
    var error = ""
    var cause = OrderCause.other
    /// The end of our own pause, which the operator may skip, and the end of the CA's rate limit.
    var retryAt = UnixTime.zero
    var blockedUntil = UnixTime.zero
    /// Selects the challenge to try first. It advances when a validation fails.
    var method: Int64 = 0
    /// The order in progress: its entry in the ledger, the certificate's key, the URL, and how often it has failed.
    var attempt = ""
    var key = ""
    var order = ""
    var orderFailures: Int64 = 0

    /// In seconds. The first retry is quick, because it uses another challenge.
    private static let validationPauses = [1, 60, 300, 900, 1_800, 3_600, 3_600, 3_600, 7_200, 14_400, 21_600]
    private static let otherPauseMax = Duration.seconds(1_800)
    private static let checkInterval = Duration.hours(6)
    private static let orderFailuresMax: Int64 = 5

    /// Whether another name may get a certificate sooner. An outage of the CA affects all names alike.
    var isStuck: Bool { rejections >= 2 || cause == .rateLimit && max(retryAt, blockedUntil) > failedAt + .seconds(60) }

    /// Starts anew if the certificate or the CA is another one than the record is about.
    mutating func follow(_ life: CertificateLife?, directory: String) {
        let end = life?.notAfter ?? .zero
        if self.directory != directory || follows != end { self = CertificateRecord(directory: directory, follows: end, method: method) }
    }

    /// `skipsPause`: the operator wants another attempt now.
    func next(_ life: CertificateLife?, now: UnixTime, skipsPause: Bool = false) -> (task: CertificateJob.Task, at: UnixTime) {
        // A failure in the future means that the clock was wrong.
        let pause: UnixTime = failedAt > now + .hours(1) ? .zero : max(blockedUntil, skipsPause ? .zero : retryAt)
        guard let life, life.directory == directory else { return (.order, pause) }
        let renewal = renewalTime(life)
        let check: UnixTime = checkAt > now + .days(2) ? .zero : checkAt
        return renewal > now && check < renewal && !life.id.isEmpty ? (.check, check) : (.order, max(renewal, pause))
    }

    /// The CA's time, but not in the last sixth of the life. Without one, two thirds of the life.
    func renewalTime(_ life: CertificateLife) -> UnixTime {
        let sixth: Duration = life.length / 6
        let latest: UnixTime = life.notAfter - sixth
        return renewAt > .zero ? min(renewAt, latest) : latest - sixth
    }

    mutating func issued(_ life: CertificateLife, isRenewal: Bool, now: UnixTime) {
        self = CertificateRecord(directory: directory, follows: life.notAfter, method: method)
        // A CA that wants every certificate renewed at once must not make us use up our limit.
        checkAt = isRenewal ? now + min(Self.checkInterval, life.length / 4) : now
    }

    /// `window`: nil if the CA names none. `random` spreads the renewals of many clients.
    mutating func checked(window: Range<UnixTime>?, retryAfter: Duration, now: UnixTime, random: UInt64) {
        let pause: Duration = retryAfter > .zero ? min(max(retryAfter, .seconds(60)), .days(1)) : Self.checkInterval
        checkAt = now + pause
        guard let window, !window.contains(renewAt) else { return }
        let width = UInt64(max(window.upperBound.seconds - window.lowerBound.seconds, 1))
        renewAt = window.lowerBound + .seconds(random % width)
    }

    /// Returns what the ledger should say about the attempt; nil if the CA never had an order.
    mutating func failed(_ failure: OrderFailure, now: UnixTime) -> OrderLedger.Outcome? {
        let (isLimit, isOutage) = (failure.fault == .rateLimit, failure.fault == .unreachable)
        failures += 1
        if !isLimit, !isOutage { rejections += 1 }
        if !isLimit, !isOutage || failure.hasReachedCA { orderFailures += 1 }
        (failedAt, error, cause) = (now, failure.text, failure.cause)
        blockedUntil = isLimit ? now + failure.retryAfter : now
        if failure.fault == .validation {
            retryAt = now + .seconds(Self.validationPauses[min(Int(failedValidations), Self.validationPauses.count - 1)])
            failedValidations += 1
            method += 1
        } else if isLimit, failure.retryAfter == .zero {
            // The operator may have to lift such a limit, and can then retry at once.
            retryAt = now + .hours(1)
        } else {
            let backoff = Duration.seconds(Int64(1) << min(failures, 11))
            retryAt = now + min(max(backoff, failure.retryAfter), Self.otherPauseMax)
        }
        let hadOrder = !order.isEmpty
        if hadOrder, !failure.endsOrder, orderFailures < Self.orderFailuresMax { return .issued }
        (attempt, key, order, orderFailures) = ("", "", "", 0)
        return failure.fault == .validation ? .invalid : failure.isIssued ? .issued : hadOrder ? .abandoned : nil
    }
}

extension CertificateRecord {
    private static var times: [(String, WritableKeyPath<Self, UnixTime>)] {
        [
            ("follows", \.follows), ("renew_at", \.renewAt), ("check_at", \.checkAt), ("failed_at", \.failedAt), ("retry_at", \.retryAt),
            ("blocked_until", \.blockedUntil),
        ]
    }

    private static var numbers: [(String, WritableKeyPath<Self, Int64>)] {
        [
            ("failures", \.failures), ("failed_validations", \.failedValidations), ("method", \.method), ("rejections", \.rejections),
            ("order_failures", \.orderFailures),
        ]
    }

    private static var texts: [(String, WritableKeyPath<Self, String>)] {
        [("directory", \.directory), ("error", \.error), ("attempt", \.attempt), ("key", \.key), ("order", \.order)]
    }

    init(_ json: JSONValue) {
        self.init(cause: OrderCause(rawValue: json.text("cause")) ?? .other)
        for (name, path) in Self.times { self[keyPath: path] = json.time(name) }
        for (name, path) in Self.numbers { self[keyPath: path] = json.number(name) }
        for (name, path) in Self.texts { self[keyPath: path] = json.text(name) }
        if FormsOf0_3_0.isRateLimited(json, isBlocked: blockedUntil > failedAt) { cause = .rateLimit }
    }

    var json: JSONValue {
        var members = Self.times.map { JSONMember($0, self[keyPath: $1].json) }
        members += Self.numbers.map { JSONMember($0, .integer(self[keyPath: $1])) }
        members += Self.texts.map { JSONMember($0, .string(self[keyPath: $1])) }
        return .object(members + [JSONMember("cause", .string(cause.rawValue))])
    }
}
