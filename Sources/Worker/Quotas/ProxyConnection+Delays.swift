// Requests that have to wait before anything is done for them: those of a tenant that has carried more bytes than it may, and the refusals of a
// client that takes no notice of them.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// What follows a delay.
enum DelayedStep {
    /// The request goes on.
    case goOn
    /// It is refused.
    case refuse(HTTPError)
}

extension ProxyConnection {
    /// A connection gets 50 refusals a second; 100 may come at once. A client that floods the node with requests that it refuses waits most of the
    /// time.
    private static let refusalTime = Duration.milliseconds(20)
    private static let promptRefusals = 100

    /// Refuses the client's request.
    func refuseClient(_ error: HTTPError) {
        let now = context.loop.now
        refusalsPaidUntil = max(http2?.client.refusalsPaidUntil ?? refusalsPaidUntil, now) + Self.refusalTime
        http2?.client.refusalsPaidUntil = refusalsPaidUntil
        let pause = refusalsPaidUntil - now - Self.refusalTime * Self.promptRefusals
        // A load balancer's connection is many clients'.
        guard pause > .zero, !comesFromOurs, forwarding != .extend else { return respondError(error) }
        port.telemetry.refusalDelayed()
        delay(pause, .refuse(error))
    }

    private func delay(_ time: Duration, _ step: DelayedStep) {
        request.delayed = step
        limitRouting(until: context.loop.now + time)
    }

    /// The delay is over.
    func endDelay(_ step: DelayedStep) {
        request.delayed = nil
        switch step {
        case .goOn: advance(.arrived)
        case .refuse(let error): respondError(error)
        }
    }

    /// Sets the pace for what the request carries. True: it waits first or is refused, since its tenant is ahead of its limit.
    func waitsForPace() -> Bool {
        guard !comesFromOurs, let rate = request.tenant?.byteRate else {
            pace = nil
            return false
        }
        let known = (pace as? TenantPace).flatMap { $0.rate == rate ? $0 : nil }
        let pace = known ?? TenantPace(rate, port.quotas, context.loop, port.telemetry)
        self.pace = pace
        let pause = pace.pause
        guard pause > .zero else { return false }
        guard pause <= TenantPace.pauseMax else {
            refuseClient(HTTPError(status: 429, reason: "too many bytes", cause: .byteLimit))
            return true
        }
        port.telemetry.transferSlowed()
        delay(pause, .goOn)
        return true
    }

    /// What a request without a valid token draws from: its address has a rate (`proxy.limits.max_request_rate_per_ip`).
    var strangerQuota: Quota? {
        let rate = port.config.strangerRateMax
        guard rate > 0, !comesFromOurs, let address = clientAddress.ip, !port.entrances.isTrusted(address) else { return nil }
        return Quota(subject: port.authentications.subject(of: address), limits: QuotaLimits(requestRate: UInt32(rate)))
    }
}
