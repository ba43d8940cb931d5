// The keys under `stream`, which the server and the agent share with the original Piko v0.10.

/// The streams of a session.
public struct StreamConfig: Equatable, Sendable {
    /// This side's receive window for each stream.
    public var windowBytes: Int = 262_144

    public init() {}

    package static let settings: [Setting<StreamConfig>] = [
        Setting(
            "max_window_size", \.windowBytes, check: Rule.within(262_144...1_073_741_824),
            """
            How many bytes the other side may send on a mux stream before it must wait. Each stalled stream can hold this much \
            memory. On long paths, a window below 8 MiB also grows by itself.
            """)
    ]
}
