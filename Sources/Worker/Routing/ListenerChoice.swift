// Which listener in the cluster gets a request for an endpoint with affinity (docs/dev/affinity.md). Pure.
//
// Every node ranks the same list by `Affinity.weight`, so they all agree. Which session of this node serves is left to `AgentChoice`.

import PikoBase
import PikoControl

/// What a request can expect of an open session.
enum SessionState: Equatable {
    /// It is at this node, and its service is healthy.
    case near
    case ready
    /// Its node may be down, but is worth a try.
    case suspect
    /// It is not where the list says. Its listener is probably reconnecting.
    case missing
    /// It does not answer, so it serves only when nothing else can.
    case silent
    /// The request has been there in vain, or has waited long enough.
    case failed
}

/// Ranks the sessions for one request.
struct ListenerChoice {
    enum Outcome: Equatable {
        case use(ListenerSession)
        /// The client's listener may be back in a moment.
        case wait(ListenerSession)
        case none
    }

    private typealias Rank = (answers: Int, weight: UInt64, state: Int)

    let list: ListenerList
    let affinity: Affinity
    /// Whether another node or worker has already chosen this node. Only this node's sessions count then.
    let isForwarded: Bool
    let mayWait: Bool
    let now: Instant
    /// How long a listener is awaited, if that is longer than its disconnect says.
    var longWait = Duration.zero

    /// Within this time, the other nodes hear that a listener has left. A later request is one that fails over.
    static let declineTime = Duration.seconds(1)

    func weight(of session: ListenerSession) -> UInt64 { affinity.weight(of: session.agent, listener: session.listener) }

    /// Whether the list can say where the client belongs. An address may belong to a listener that an incomplete list lacks.
    var isDecisive: Bool {
        if list.isComplete { return true }
        guard case .agent = affinity else { return false }
        return list.sessions.contains { weight(of: $0) > 0 }
    }

    /// Whether a session has just left this node.
    var hasFreshDisconnect: Bool { list.sessions.contains { $0.node == nil && $0.disconnect.map(isFresh) == true } }

    func choose(_ stateOfOpen: (ListenerSession) -> SessionState) -> Outcome {
        var best: (session: ListenerSession, state: SessionState, rank: Rank)?
        for session in list.sessions {
            let weight = weight(of: session)
            // Finding a state costs more than this.
            if let best, best.state != .silent, weight < best.rank.weight || weight == best.rank.weight && best.state == .near { continue }
            let state = state(of: session, stateOfOpen)
            let rank: Rank = (state == .silent ? 0 : 1, weight, Self.preference(state))
            if state != .failed, best.map({ $0.rank < rank }) ?? true { best = (session, state, rank) }
        }
        guard let best else { return .none }
        guard best.state == .missing || best.state == .suspect else { return .use(best.session) }
        // A cookie still names the old session of a listener that has reconnected.
        for session in list.sessions where session.hasSameListener(as: best.session) {
            if [.near, .ready].contains(state(of: session, stateOfOpen)) { return .use(session) }
        }
        return best.state == .suspect ? .use(best.session) : .wait(best.session)
    }

    private func state(of session: ListenerSession, _ stateOfOpen: (ListenerSession) -> SessionState) -> SessionState {
        if isForwarded, session.node != nil { return .failed }
        guard let disconnect = session.disconnect else {
            let state = stateOfOpen(session)
            return state == .missing && !mayWait ? .failed : state
        }
        let isAwaited = isForwarded ? isFresh(disconnect) : now < disconnect.end(ofWait: longWait)
        return isAwaited && mayWait ? .missing : .failed
    }

    private func isFresh(_ disconnect: ListenerSession.Disconnect) -> Bool {
        now < min(disconnect.deadline, disconnect.time + Self.declineTime)
    }

    private static func preference(_ state: SessionState) -> Int {
        switch state {
        case .near: 3
        case .ready: 2
        case .suspect: 1
        case .missing, .silent, .failed: 0
        }
    }
}
