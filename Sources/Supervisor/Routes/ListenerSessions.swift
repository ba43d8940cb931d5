// The sessions of the endpoints with affinity, at all nodes, and those that have just ended. Pure.

import PikoBase
import PikoControl

/// Endpoint to sessions.
struct ListenerSessions {
    private var sessions: [ExactName: [ListenerSession]] = [:]
    private var withDisconnects: Set<ExactName> = []

    var endpoints: [String] { sessions.keys.map(\.text) }
    var hasDisconnects: Bool { !withDisconnects.isEmpty }

    /// The open sessions at a node. Nil stands for this node.
    func open(of endpoint: String, at node: String?) -> [ListenerSession] {
        (sessions[endpoint] ?? []).filter { $0.node == node && $0.disconnect == nil }
    }

    /// Whether clients have a choice. The sessions of one listener are alike.
    func hasSeveralListeners(_ endpoint: String) -> Bool {
        guard let all = sessions[endpoint] else { return false }
        return all.contains { !$0.hasSameListener(as: all[0]) }
    }

    /// Whether the endpoint has more open sessions than a list can hold.
    func hasTooMany(_ endpoint: String) -> Bool {
        (sessions[endpoint] ?? []).count { $0.disconnect == nil } > ListenerList.sessionsMax
    }

    /// The session of this node with that number, even if it has just ended.
    func own(_ agent: UInt64, of endpoint: String) -> ListenerSession? {
        sessions[endpoint]?.first { $0.agent == agent && $0.node == nil }
    }

    mutating func add(_ session: ListenerSession, of endpoint: String) {
        var all = sessions.removeValue(forKey: ExactName(endpoint)) ?? []
        all.removeAll { $0.agent == session.agent && $0.node == session.node }
        all.append(session)
        sessions[endpoint] = all
    }

    /// Without a `disconnect`, nobody waits for the listener. One without a number could not be recognised anyway.
    mutating func remove(_ session: ListenerSession, of endpoint: String, disconnect: ListenerSession.Disconnect?) {
        guard let index = sessions[endpoint]?.firstIndex(of: session), var all = sessions.removeValue(forKey: ExactName(endpoint))
        else { return }
        let hasRoom = all.count(where: { $0.disconnect != nil }) < ListenerList.sessionsMax
        if let disconnect, session.listener != 0, hasRoom {
            all[index].disconnect = disconnect
            withDisconnects.insert(ExactName(endpoint))
        } else {
            all.remove(at: index)
        }
        if !all.isEmpty { sessions[endpoint] = all }
    }

    /// Ends the session, and every wait for its listener.
    mutating func removeStopped(_ session: ListenerSession, of endpoint: String) {
        guard var all = sessions.removeValue(forKey: ExactName(endpoint)) else { return }
        all.removeAll { $0.agent == session.agent && $0.node == session.node }
        all.removeAll { $0.disconnect != nil && $0.listener == session.listener }
        if !all.isEmpty { sessions[endpoint] = all }
    }

    mutating func forgetDisconnects(dueAt now: Instant, reconnectWait: Duration) {
        for name in exchange(&withDisconnects, with: []) {
            let kept = (sessions[name] ?? []).filter { now < $0.disconnect?.end(ofWait: reconnectWait) ?? .never }
            sessions[name] = kept.isEmpty ? nil : kept
            if kept.contains(where: { $0.disconnect != nil }) { withDisconnects.insert(name) }
        }
    }

    /// What a worker needs; nil if clients have no choice.
    func list(of endpoint: String) -> ListenerList? {
        guard hasSeveralListeners(endpoint), let all = sessions[endpoint] else { return nil }
        let sorted = all.sorted { $0.agent < $1.agent }
        let open = sorted.filter { $0.disconnect == nil }
        // Disconnects get the room that is left, so that they never make a list incomplete.
        let departed = sorted.filter { $0.disconnect != nil }.prefix(max(0, ListenerList.sessionsMax - open.count))
        return ListenerList(open + departed, isComplete: true)
    }
}
