// The keys under `upstream.direct`.

import PikoConfig

/// Data connections beside agents' sessions.
public struct DirectConfig: Equatable, Sendable {
    public var isEnabled: Bool = true
    /// Data connections of one endpoint that a worker takes.
    public var connectionsMax: Int = 1_024
    /// Those of one listener of an agent that may wait for a stream.
    public var idleMax: Int = 128
    /// The same for all listeners together. 0 follows the workers and the memory.
    public var nodeIdleMax: Int = 0
    /// How long a data connection may wait for a stream.
    public var idleTimeout: Duration = .seconds(60)

    public init() {}

    static let settings: [Setting<DirectConfig>] = [
        Setting(
            "enabled", \.isEnabled,
            """
            Offer agents the direct transport, which gives each stream its own TCP connection. Agents that don't support it use \
            their session.
            """),
        Setting(
            "max_connections", \.connectionsMax, check: Rule.within(1...65_536),
            "The maximum number of data connections per endpoint and worker. Extra streams use the agents' sessions."),
        Setting(
            "max_idle", \.idleMax, check: Rule.within(1...65_536),
            "The maximum number of idle data connections per agent listener."),
        Setting(
            "max_idle_per_node", \.nodeIdleMax, check: Rule.within(0...1_000_000),
            """
            Refuse new data connections while the node has this many idle ones. Each worker gets an equal share. Extra streams use \
            the agents' sessions. 0 allows 512 for each worker, as far as memory permits, and at least 2,048 in all.
            """),
        Setting(
            "idle_timeout", \.idleTimeout, check: Rule.positive,
            "Close a data connection after it has been idle for this long."),
    ]
}
