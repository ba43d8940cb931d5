// Which of several agents a client belongs to (`affinity`): by its address, or by a cookie that names the agent of its first request.

import PikoMemory
import PikoTransport

/// What a request says about that.
enum Affinity: Equatable, Sendable {
    case none
    /// The client, as a number.
    case client(UInt64)
    /// The agent that the client's cookie names: its session, and its `AgentTraits.listener`.
    case agent(session: UInt32, listener: UInt32)

    /// How much the client belongs to an agent, in comparison to others.
    func weight(of agent: UInt64, listener: UInt32) -> UInt64 {
        switch self {
        case .none: return 0
        case .agent(let session, let named):
            if UInt32(agent >> 32) == session { return 2 }
            return listener != 0 && listener == named ? 1 : 0
        case .client(let client):
            return RendezvousHash.weight(client: client, candidate: listener == 0 ? agent : UInt64(listener))
        }
    }
}
