// What the schedule knows about one name. Pure.

import PikoHelperJobs
import PikoTelemetry

/// A wait that also ends if the clock is set back.
struct Pause {
    private var span = UnixTime.zero..<UnixTime.zero

    init() {}

    init(_ length: Duration, from now: UnixTime) { span = now..<max(now, now + length) }

    /// Zero if the pause is over.
    func end(at now: UnixTime) -> UnixTime { span.contains(now) ? span.upperBound : .zero }
}

/// One name. Only `life` and `record` are stored.
struct ManagedName {
    var life: CertificateLife?
    var record = CertificateRecord()
    /// Until then, handshakes wait for the certificate.
    var orderingUntil = UnixTime.zero
    /// This node leaves the name alone: another node has it, or it is deferred.
    var hold = Pause()
    var deferral: Deferral?
    /// How many more orders skip the record's pause.
    var forcedAttempts = 0

    func isValid(at now: UnixTime) -> Bool { life.map { $0.notAfter > now } ?? false }

    /// Whether the next certificate replaces a valid one from the same CA.
    func isRenewal(at now: UnixTime) -> Bool { isValid(at: now) && life?.directory == record.directory }

    func next(at now: UnixTime) -> (task: CertificateJob.Task, at: UnixTime) { record.next(life, now: now, skipsPause: forcedAttempts > 0) }

    /// What the name's agents are told about a failure; empty if nothing has failed. It never quotes the CA or the operator's error.
    var reasonForAgents: String {
        // Failed validations lead to a limit of their own, but the user needs their cause.
        let ownCause = record.failures > 0 ? record.cause : nil
        guard let cause = record.failedValidations > 0 ? ownCause : deferral?.cause ?? ownCause else { return "" }
        let next = max(record.retryAt, record.blockedUntil, deferral?.until ?? .zero)
        return cause.text + (cause == .rateLimit ? " (next attempt at \(next.text))" : "")
    }
}

extension UnixTime {
    var text: String { Timestamp.text(unixSeconds: UInt64(seconds)) }
}
