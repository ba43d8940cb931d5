// Tells a service's restart from its outage when only clients try it. Pure.
//
// The agent never probes a TCP or UDP service unasked: a debugger takes only one connection, and MySQL bans an address for probes.

internal import PikoBase

/// What the agent knows about its service.
enum ServiceState: Equatable {
    case reachable
    /// Clients have failed, but so close together that the service may only have restarted.
    case suspect(since: Instant)
    case down

    private static let restartTimeMax = Duration.seconds(30)

    /// The suspicion never expires, because a service may have only one client a night.
    func afterFailedClient(at now: Instant) -> ServiceState {
        switch self {
        case .reachable: .suspect(since: now)
        case .suspect(let since): now - since < Self.restartTimeMax ? self : .down
        case .down: .down
        }
    }
}
