// Tells the server while the agent can't reach its service. The server only shows it, and goes on sending requests.

internal import PikoBase
internal import PikoReactor

/// Reports through one session.
final class ServiceReport {
    private let line: SessionLine
    private let service: TunnelService
    private var reported = ServiceState.reachable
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
        // The suspicion may be days old, and an earlier session has reported it.
        if case .suspect = service.state { reported = service.state }
        serviceChanged()
    }

    func serviceChanged() {
        guard service.isUnreachable else { return send() }
        if !settling.isScheduled { settling.schedule(after: Self.settleTime) }
    }

    /// Only an outage is repeated, so the server's warning about a suspicion lapses.
    private func send() {
        guard service.state != reported || reported == .down else { return }
        reported = service.state
        let member =
            switch reported {
            case .reachable: #""reachable":true"#
            case .suspect: #""in_doubt":true"#
            case .down: #""reachable":false"#
            }
        line.call(Array(#"{"call":"service",\#(member)}"#.utf8)) { _ in }
        if reported == .down { repeating.schedule(after: Self.repeatTime) } else { repeating.cancel() }
    }
}
