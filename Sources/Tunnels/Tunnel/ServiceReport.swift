// Tells the server while the agent can't reach its service. The server only shows it, and goes on sending requests.

internal import PikoBase
internal import PikoReactor

/// Reports through one session.
final class ServiceReport {
    private let line: SessionLine
    private let service: TunnelService
    private var isReportedDown = false
    private lazy var settling = CallbackTimer(line.server.loop) { [unowned self] in send() }
    private lazy var repeating = CallbackTimer(line.server.loop) { [unowned self] in
        service.retryService()
        serviceChanged()
    }

    /// A service that comes and goes must not use up the session's calls.
    private static let settleTime = Duration.seconds(2)
    /// The server forgets a report after a minute, or when the session moves.
    private static let repeatTime = Duration.seconds(20)

    init(_ line: SessionLine, service: TunnelService) {
        self.line = line
        self.service = service
        serviceChanged()
    }

    private var isDown: Bool { service.state == .down }

    func serviceChanged() {
        if isReportedDown, !isDown { return send() }
        if isDown, !settling.isScheduled { settling.schedule(after: Self.settleTime) }
    }

    private func send() {
        guard isDown || isReportedDown else { return }
        isReportedDown = isDown
        line.call(Array(#"{"call":"service","reachable":\#(!isReportedDown)}"#.utf8)) { _ in }
        if isReportedDown { repeating.schedule(after: Self.repeatTime) } else { repeating.cancel() }
    }
}
