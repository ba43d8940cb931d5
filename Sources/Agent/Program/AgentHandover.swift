// Lets listeners outlast reloads and upgrades: a successor keeps the listener's ID, and speaks to the server for the old tunnels.
// After an upgrade, the two processes keep their handover socket for that. Over it, the old one also learns which listeners
// remain, and with which guards.

internal import PikoCrypto
internal import PikoTunnels

/// The handover of one process's listeners.
final class AgentHandover: ListenerHandover {
    private unowned let listeners: ListenerSet
    var isShuttingDown = false
    /// The replaced processes that still run.
    private(set) var predecessors: [Predecessor] = []
    var successor: Successor? {
        didSet {
            guard let successor else { return }
            successor.succession = self
            for predecessor in predecessors { predecessor.leave(to: successor) }
        }
    }

    init(_ listeners: ListenerSet) { self.listeners = listeners }

    /// An ID that a new process can compute again from the seed. Several listeners of one endpoint get different IDs.
    static func id(of endpoint: String, seed: String, taken: inout Set<UInt64>) -> UInt64 {
        let hash = MessageAuthentication(key: Array(seed.utf8))
        var code = Array(endpoint.utf8)
        while true {
            code = hash.code(for: code.span)
            let id = code.reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
            if taken.insert(id).inserted { return id }
        }
    }

    func add(_ predecessor: Predecessor) {
        guard predecessor.pid != nil else { return }
        predecessor.succession = self
        predecessors.append(predecessor)
        if let successor { return predecessor.leave(to: successor) }
        listenersChanged()
    }

    func remove(_ predecessor: Predecessor) {
        predecessors.removeAll { $0 === predecessor }
        listeners.tellIfFinished()
    }

    func listenersChanged() {
        guard !predecessors.isEmpty, let served = listeners.served else { return }
        for message in served.messages { tellPredecessors(message) }
    }

    func tellPredecessors(_ message: HandoverMessage) {
        for predecessor in predecessors { predecessor.send(message) }
    }

    func pass(call: [UInt8], to listener: UInt64) {
        if let successor { return successor.send(.call(listener: listener, String(decoding: call, as: UTF8.self))) }
        let groups = listeners.servingGroups
        // A removed listener has no successor, but any listener can ask about nodes.
        let group = groups.first { $0.id == listener } ?? groups.first
        group?.adopt(call: call)
    }

    func announce(goneNode: UInt64) {
        tellPredecessors(.nodeGone(goneNode))
        for group in listeners.leavingGroups { group.cutStreams(at: goneNode) }
    }
}
