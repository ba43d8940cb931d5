// What is known about one name's certificate, and when to act next. Pure. Times are seconds since 1970.

import PikoConfig
import PikoHelperJobs
import PikoJSON
import PikoTelemetry

/// The facts about a certificate that decide its renewal.
struct CertificateLife: Equatable {
    var notBefore: Int64
    var notAfter: Int64
    /// Its name in RFC 9773; empty if it has none.
    var id = ""
    /// The CA that issued it.
    var directory = ""

    var length: Int64 { max(notAfter - notBefore, 1) }
    /// Shorter than any of Let's Encrypt's. Such a certificate would expire under that CA's limit on renewals.
    var isVeryShort: Bool { length < 159 * 3_600 }
}

extension CertificateLife {
    init(_ json: JSONValue) {
        self.init(notBefore: json.number("not_before"), notAfter: json.number("not_after"))
        (id, directory) = (json.text("id"), json.text("directory"))
    }

    var json: JSONValue {
        JSONValue(fields: [
            "format": .integer(1), "not_before": .integer(notBefore), "not_after": .integer(notAfter), "id": .string(id),
            "directory": .string(directory),
        ])
    }
}

/// How an attempt failed.
struct OrderFailure: Error, Equatable {
    var text: String
    var fault = OrderFault.other
    var retryAfter: Int64 = 0
    var endsOrder = false
    /// Whether the CA has issued a certificate all the same.
    var isIssued = false
    /// Whether the CA's directory has answered.
    var hasReachedCA = false
}

/// The attempts to get one name's next certificate. It is stored, so that a restart or another node continues them.
struct CertificateRecord: Equatable {
    enum Task: Equatable {
        case order
        /// Ask the CA when to renew.
        case check
    }

    /// The CA and the end of the certificate that this record follows.
    var directory = ""
    var follows: Int64 = 0
    /// The CA's time to renew; 0: it has named none.
    var renewAt: Int64 = 0
    var checkAt: Int64 = 0
    var failures: Int64 = 0
    var failedValidations: Int64 = 0
    /// The failures that waiting will not mend.
    var rejections: Int64 = 0
    var failedAt: Int64 = 0
    var error = ""
    /// Our own pause, and the one that the CA has asked for.
    var retryAt: Int64 = 0
    var blockedUntil: Int64 = 0
    /// Selects the challenge to try first. It advances when a validation fails.
    var method: Int64 = 0
    /// The order in progress: its entry in the ledger, the certificate's key, the URL, and how often it has failed.
    var attempt = ""
    var key = ""
    var order = ""
    var orderFailures: Int64 = 0

    /// The first retry is quick, because it uses another challenge.
    private static let validationPauses: [Int64] = [1, 60, 300, 900, 1_800, 3_600, 3_600, 3_600, 7_200, 14_400, 21_600]
    private static let otherPauseMax: Int64 = 1_800
    private static let checkEvery: Int64 = 21_600
    private static let orderFailuresMax: Int64 = 5

    /// Starts anew if the certificate or the CA is another one than the record is about.
    mutating func follow(_ life: CertificateLife?, directory: String) {
        guard self.directory != directory || follows != life?.notAfter ?? 0 else { return }
        self = CertificateRecord(directory: directory, follows: life?.notAfter ?? 0, method: method)
    }

    /// `skipsPause`: the operator wants another attempt now.
    func next(_ life: CertificateLife?, now: Int64, skipsPause: Bool = false) -> (task: Task, at: Int64) {
        // A failure in the future means that the clock was wrong.
        let pause = failedAt > now + 3_600 ? 0 : max(blockedUntil, skipsPause ? 0 : retryAt)
        guard let life, life.directory == directory else { return (.order, pause) }
        let renewal = renewalTime(life)
        let check = checkAt > now + 2 * 86_400 ? 0 : checkAt
        return renewal > now && check < renewal && !life.id.isEmpty ? (.check, check) : (.order, max(renewal, pause))
    }

    /// The CA's time, but not in the last sixth of the life. Without one, two thirds of the life.
    func renewalTime(_ life: CertificateLife) -> Int64 {
        renewAt > 0 ? min(renewAt, life.notAfter - life.length / 6) : life.notAfter - life.length / 3
    }

    mutating func issued(_ life: CertificateLife, isRenewal: Bool, now: Int64) {
        self = CertificateRecord(directory: directory, follows: life.notAfter, method: method)
        // A CA that wants every certificate renewed at once must not make us use up our limit.
        checkAt = isRenewal ? now + min(Self.checkEvery, life.length / 4) : now
    }

    /// `window`: nil if the CA names none. `random` spreads the renewals of many clients.
    mutating func checked(window: Range<Int64>?, retryAfter: Int64, now: Int64, random: UInt64) {
        checkAt = now + (retryAfter > 0 ? min(max(retryAfter, 60), 86_400) : Self.checkEvery)
        guard let window, !window.isEmpty, !window.contains(renewAt) else { return }
        renewAt = window.lowerBound + Int64(random % UInt64(window.count))
    }

    /// Returns what the ledger should say about the attempt; nil if the CA never had an order.
    mutating func failed(_ failure: OrderFailure, now: Int64) -> OrderLedger.Outcome? {
        failures += 1
        rejections += failure.fault == .unreachable || failure.fault == .rateLimit ? 0 : 1
        orderFailures += failure.fault == .rateLimit || failure.fault == .unreachable && !failure.hasReachedCA ? 0 : 1
        (failedAt, error) = (now, failure.text)
        blockedUntil = now + (failure.retryAfter > 0 ? failure.retryAfter : failure.fault == .rateLimit ? 3_600 : 0)
        if failure.fault == .validation {
            retryAt = now + Self.validationPauses[min(Int(failedValidations), Self.validationPauses.count - 1)]
            failedValidations += 1
            method += 1
        } else {
            retryAt = now + min(1 << min(failures, 11), Self.otherPauseMax)
        }
        let hadOrder = !order.isEmpty
        if hadOrder, !failure.endsOrder, orderFailures < Self.orderFailuresMax { return .issued }
        (attempt, key, order, orderFailures) = ("", "", "", 0)
        return failure.fault == .validation ? .invalid : failure.isIssued ? .issued : hadOrder ? .abandoned : nil
    }
}

extension CertificateRecord {
    private static var numbers: [(String, WritableKeyPath<Self, Int64>)] {
        [
            ("follows", \.follows), ("renew_at", \.renewAt), ("check_at", \.checkAt), ("failures", \.failures),
            ("failed_validations", \.failedValidations), ("failed_at", \.failedAt), ("retry_at", \.retryAt),
            ("blocked_until", \.blockedUntil), ("method", \.method), ("rejections", \.rejections), ("order_failures", \.orderFailures),
        ]
    }

    private static var texts: [(String, WritableKeyPath<Self, String>)] {
        [("directory", \.directory), ("error", \.error), ("attempt", \.attempt), ("key", \.key), ("order", \.order)]
    }

    init(_ json: JSONValue) {
        self.init()
        for (name, path) in Self.numbers { self[keyPath: path] = json.number(name) }
        for (name, path) in Self.texts { self[keyPath: path] = json.text(name) }
    }

    var json: JSONValue {
        .object(
            Self.numbers.map { JSONMember($0, .integer(self[keyPath: $1])) } + Self.texts.map { JSONMember($0, .string(self[keyPath: $1])) }
        )
    }
}
