// What a node knows of other lives with its own ID: its earlier starts, or a clone of its machine.

internal import PikoBase

public struct IDContest: Sendable {
    /// Another address at which this node's ID was last heard of. The reader clears it.
    public var namesake: GossipAddress?
    /// How often this node had to take a new incarnation, and when last.
    var raises = 0
    var lastRaise = Instant(nanoseconds: 0)

    /// The other machine has given the ID up, so the next raises need no pause.
    public mutating func end() { raises = 0 }
}
