// Decides whether an open stream waits or is cut when its path is suspect. Servers and agents ask here for every kind of path. Pure.
//
// A stream waits like plain TCP while its path may come back and its visitor has nowhere else to go. `YamuxLimits.absenceMax` bounds that.

/// What becomes of an open stream.
public enum StreamFate: Equatable, Sendable {
    case wait
    case cut

    /// What the cluster knows about the stream's path.
    public enum Situation: Equatable, Sendable {
        /// No tunnel of the agent has answered for this long. `otherAgentAnswersFor` is nil unless a different agent answers now.
        /// A restarted agent is a different agent, but one that has reconnected, reloaded or upgraded is not.
        case agentSilent(for: Duration, otherAgentAnswersFor: Duration?)
        /// The agent says that it has reset the connection that carries the stream, or has seen it break.
        case connectionLost
        /// The agent has nothing left of the session, and the stream uses a data connection of that session.
        case sessionLost(dataUnansweredFor: Duration)
        /// The agent's machine prefers another address. For this long, only the new session has got answers.
        case addressReplaced(unansweredFor: Duration)
        /// The stream crosses a node that gossip can't reach. `hasBegun`: the visitor has got a response.
        case nodeUnreachable(hasBegun: Bool)
        /// The cluster has given that node up.
        case nodeGivenUp
    }

    /// How long an agent may be silent while another one could serve its visitors.
    public static let silenceMax = Duration.seconds(30)
    /// After a common outage, the first agent that returns must not cut the streams of those that follow.
    public static let otherAgentLead = Duration.seconds(6)
    /// Longer than the pause between two keep-alive probes.
    public static let probeTime = Duration.seconds(17)

    public init(_ situation: Situation) {
        switch situation {
        case .agentSilent(_, nil):
            self = .wait
        case .agentSilent(let silence, let answering?):
            self = silence >= Self.silenceMax && answering >= Self.otherAgentLead ? .cut : .wait
        case .sessionLost(let unanswered):
            // A connection that the agent has closed in good order may still be delivering its last bytes.
            self = unanswered >= Self.probeTime ? .cut : .wait
        case .addressReplaced(let unanswered):
            self = unanswered >= Self.silenceMax ? .cut : .wait
        case .nodeUnreachable(let hasBegun):
            // Bytes may still flow when gossip alone is cut off.
            self = hasBegun ? .wait : .cut
        case .connectionLost, .nodeGivenUp:
            self = .cut
        }
    }
}
