// Where the listeners of an endpoint with affinity are, from the supervisor to a worker. docs/dev/affinity.md explains its use.

public import PikoBase
import PikoMemory

/// One session of a listener.
public struct ListenerSession: Equatable, Sendable {
    /// The end of a session whose listener may come back.
    public struct Disconnect: Equatable, Sendable {
        public let time: Instant
        /// The listener's clients wait at least until then.
        public let deadline: Instant

        public init(at time: Instant, deadline: Instant) {
            self.time = time
            self.deadline = deadline
        }

        /// When the wait ends, if the operator wants it to last that long.
        public func end(ofWait wait: Duration) -> Instant { max(deadline, time + wait) }
    }

    /// How long clients wait at least for a listener that is gone without a word. `proxy.reconnect_wait` can extend it.
    /// After a drain, an agent on a satellite link needs about 3 s to reach another node.
    public static func waitTime(isAfterDrain: Bool) -> Duration { .seconds(isAfterDrain ? 10 : 2) }

    /// The session's number.
    public let agent: UInt64
    /// The number that the listener keeps when it reconnects; 0: it has none.
    public let listener: UInt32
    /// Nil for this node.
    public let node: String?
    public var disconnect: Disconnect?

    public init(agent: UInt64, listener: UInt32, node: String?, disconnect: Disconnect? = nil) {
        self.agent = agent
        self.listener = listener
        self.node = node
        self.disconnect = disconnect
    }

    public func hasSameListener(as other: ListenerSession) -> Bool {
        listener == other.listener && (listener != 0 || agent == other.agent)
    }

    /// `AGENT LISTENER DEPARTURE DEADLINE NODE`. Both times are 0 while the session is open.
    fileprivate var line: String {
        "\(agent) \(listener) \(disconnect?.time.nanoseconds ?? 0) \(disconnect?.deadline.nanoseconds ?? 0) \(node ?? "")"
    }

    fileprivate init?(line: String) {
        let words = line.parts(between: " ")
        guard words.count >= 4, let agent = UInt64(words[0]), let listener = UInt32(words[1]), let time = UInt64(words[2]),
            let deadline = UInt64(words[3])
        else { return nil }
        let node = words.dropFirst(4).joined(separator: " ")
        let disconnect = Disconnect(at: Instant(nanoseconds: time), deadline: Instant(nanoseconds: deadline))
        self.init(agent: agent, listener: listener, node: node.isEmpty ? nil : node, disconnect: deadline == 0 ? nil : disconnect)
    }
}

/// The sessions of an endpoint at all nodes, in the same order at each node.
public struct ListenerList: Equatable, Sendable {
    public static let sessionsMax = 256

    public let sessions: [ListenerSession]
    /// False if some sessions are missing, because there are too many.
    public let isComplete: Bool

    public init(_ sessions: [ListenerSession], isComplete: Bool) {
        self.sessions = Array(sessions.prefix(Self.sessionsMax))
        self.isComplete = isComplete && sessions.count <= Self.sessionsMax
    }

    /// The value of `ControlField.listeners`.
    public var bytes: [UInt8] { Array(([isComplete ? "all" : "some"] + sessions.map(\.line)).joined(separator: "\n").utf8) }

    /// Returns nil if the message has no list.
    public init?(_ fields: ControlFields) {
        let lines = fields.lines(.listeners)
        guard let extent = lines.first else { return nil }
        self.init(lines.dropFirst().compactMap(ListenerSession.init), isComplete: extent == "all")
    }
}
