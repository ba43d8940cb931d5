// Asks the server whether a tunnel's addresses have certificates. The agent's user can't read the server's log.

internal import PikoBase
internal import PikoReactor
internal import PikoTelemetry
internal import PikoJSON

/// The hosts of a tunnel that browsers can't open yet.
package enum MissingCertificates: Equatable {
    /// The server has not said yet which.
    case unknown
    /// Each host with the server's reason, which is empty while an order is on its way.
    case hosts([String: String])

    /// Nil if the host has a certificate.
    package func reason(for host: String) -> String? { if case .hosts(let reasons) = self { reasons[host.lowercased()] } else { "" } }
}

/// Follows one session until it retires or ends.
final class CertificateWatch {
    private let line: SessionLine
    private let endpoint: String
    private let logger: Logger
    private let changed: (MissingCertificates) -> Void
    private var known: [String: String]?
    /// The calls since the answer last changed.
    private var repeats: Int64 = 0
    private var timer: CallbackTimer?

    private static let hostsMax = 64
    private static let textMax = 400

    /// `delay`: the seconds in `x-piko-certificates`.
    init(_ line: SessionLine, delay: Int64, endpoint: String, logger: Logger, changed: @escaping (MissingCertificates) -> Void) {
        (self.line, self.endpoint, self.logger, self.changed) = (line, endpoint, logger, changed)
        timer = CallbackTimer(line.server.loop) { [unowned self] in ask() }
        ask(after: delay)
    }

    deinit { timer?.cancel() }

    private func ask(after seconds: Int64) { timer?.schedule(after: .seconds(min(max(seconds, 0), 86_400))) }

    /// The seconds until the next call. A certificate may be missing for weeks, and a whole fleet must not keep asking.
    static func pause(asked: Int64, repeats: Int64) -> Int64 { max(asked, 1 << min(repeats / 16, 8)) }

    private func ask() {
        repeats += 1
        line.call(JSONValue(fields: ["call": .string("certificates")]).documentBytes) { [weak self] bytes in
            guard let self else { return }
            guard let answer = bytes.flatMap({ JSONValue(document: $0) }) else { return ask(after: Self.pause(asked: 2, repeats: repeats)) }
            var reasons: [String: String] = [:]
            for host in (answer["missing"]?.allMembers ?? []).prefix(Self.hostsMax) {
                reasons[host.name] = String((host.value.string ?? "").unicodeScalars.prefix(Self.textMax))
            }
            if reasons != known { report(reasons) }
            // After a rollback, the server no longer knows the call.
            if answer["error"] == nil { ask(after: Self.pause(asked: answer.number("next_call"), repeats: repeats)) }
        }
    }

    private func report(_ reasons: [String: String]) {
        for (host, reason) in reasons where known?[host] != reason {
            logger.log(reason.isEmpty ? .info : .warn, .client, reason.isEmpty ? "waiting for a certificate" : "no certificate") {
                $0.field("endpoint-id", endpoint)
                $0.field("addr", host)
                if !reason.isEmpty { $0.field("err", reason) }
            }
        }
        (known, repeats) = (reasons, 0)
        changed(.hosts(reasons))
    }
}
