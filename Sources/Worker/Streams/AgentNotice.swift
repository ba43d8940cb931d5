// What the workers of a cluster tell each other about the agents of one endpoint. Pure. See docs/dev/protocol-notices.md.

import PikoBase
import PikoControl
import PikoText

/// One message. It has no reply, and may get lost.
struct AgentNotice: Equatable {
    /// `listener` is an `AgentTraits.listener`, `session` a `Tunnel.number`, and `node` the asking node's `NodeHash`.
    enum Kind: Equatable {
        /// Asks which agents answer pings, because that listener is silent.
        case rollCall(listener: UInt32, node: UInt64)
        case sameAgentAnswers(listener: UInt32)
        case otherAgentAnswers(listener: UInt32)
        /// Asks for a token that renews this one, which the listener's retired tunnel has.
        case tokenWanted(listener: UInt32, digests: TokenDigests, node: UInt64)
        /// `expiry` is in Unix seconds, or `UInt64.max` for never.
        case token(listener: UInt32, digests: TokenDigests, expiry: UInt64)
        /// Cuts the streams of a silent agent.
        case givenUp(session: UInt64, listener: UInt32)
        /// The agent has nothing left of that session. `hasMoved`: it has reset the data connections, because its address changed.
        case lost(session: UInt64, hasMoved: Bool)
        /// Rebalancing has sent the listener away, so this node refuses its next attempt.
        case shed(listener: UInt32)
        case shedRefused(listener: UInt32)
        /// This node is drained, and has refused the listener.
        case drainRefused(listener: UInt32)
    }

    let endpoint: String
    let kind: Kind

    init(_ endpoint: String, _ kind: Kind) {
        self.endpoint = endpoint
        self.kind = kind
    }

    /// Fits into a URL's path.
    var text: String {
        let words =
            switch kind {
            case .rollCall(let listener, let node): "roll-call/\(listener)/\(node)"
            case .sameAgentAnswers(let listener): "same/\(listener)"
            case .otherAgentAnswers(let listener): "other/\(listener)"
            case .tokenWanted(let listener, let digests, let node):
                "token-wanted/\(listener)/\(digests.key)/\(digests.subject)/\(digests.id)/\(node)"
            case .token(let listener, let digests, let expiry):
                "token/\(listener)/\(digests.key)/\(digests.subject)/\(digests.id)/\(expiry)"
            case .givenUp(let session, let listener): "given-up/\(listener)/\(session)"
            case .lost(let session, let hasMoved): "lost/\(session)/\(hasMoved ? 1 : 0)"
            case .shed(let listener): "shed/\(listener)"
            case .shedRefused(let listener): "shed-refused/\(listener)"
            case .drainRefused(let listener): "drain-refused/\(listener)"
            }
        return Hex.encode(endpoint.utf8) + "/" + words
    }

    /// Nil for a malformed notice, and for a kind of a later version.
    init?(text: Substring) {
        let words = text.split(separator: "/")
        let numbers = words.dropFirst(2).compactMap { UInt64($0) }
        guard !numbers.isEmpty, numbers.count == words.count - 2 else { return nil }
        guard let name = Hex.decode(words[0].utf8), name.count <= ControlLimits.endpointBytesMax else { return nil }
        guard let endpoint = ReservedPath.text(name.span) else { return nil }
        self.endpoint = endpoint
        let listener = UInt32(clamping: numbers[0])
        switch (words[1], numbers.count) {
        case ("roll-call", 2): kind = .rollCall(listener: listener, node: numbers[1])
        case ("same", 1): kind = .sameAgentAnswers(listener: listener)
        case ("other", 1): kind = .otherAgentAnswers(listener: listener)
        case ("token-wanted", 5):
            let digests = TokenDigests(key: numbers[1], subject: numbers[2], id: numbers[3])
            kind = .tokenWanted(listener: listener, digests: digests, node: numbers[4])
        case ("token", 5):
            let digests = TokenDigests(key: numbers[1], subject: numbers[2], id: numbers[3])
            kind = .token(listener: listener, digests: digests, expiry: numbers[4])
        case ("given-up", 2): kind = .givenUp(session: numbers[1], listener: listener)
        case ("lost", 2): kind = .lost(session: numbers[0], hasMoved: numbers[1] == 1)
        case ("shed", 1): kind = .shed(listener: listener)
        case ("shed-refused", 1): kind = .shedRefused(listener: listener)
        case ("drain-refused", 1): kind = .drainRefused(listener: listener)
        default: return nil
        }
    }
}
