// Queued connections get a worker's idle turns, and about a quarter of its busy ones. It counts work, so it holds at any CPU quota. Pure.

/// One credit for sorting and admitting, earned by requests and transfers. So the more clients dial, the fewer get a handshake.
struct IntakeShare {
    private static let price = (sort: 12, plain: 16, secure: 64)
    private static let creditMax = 256
    private static let creditOfRequest = 3
    private static let bytesPerCredit = 4_096
    /// A busy worker also has turns without a request, in which responses arrive.
    private static let busyTurnsOfRequest = 8

    private var credit = 0
    private var busyTurns = 0

    var hasCredit: Bool { credit > 0 }

    /// Takes the requests that have started and the bytes that have arrived since the last turn.
    /// Transfers make a turn long, so they earn credit. They don't make it busy, because one download would then leave no turn idle.
    mutating func beginTurn(requests: Int, bytes: Int) {
        busyTurns = requests > 0 ? Self.busyTurnsOfRequest : max(0, busyTurns - 1)
        let work = max(Self.creditOfRequest * requests, bytes / Self.bytesPerCredit)
        let earned = min(work, Self.creditMax)
        credit = busyTurns == 0 ? max(Self.price.secure, earned) : min(credit, 0) + earned
    }

    mutating func sorted() { credit -= Self.price.sort }

    mutating func admitted(withHandshake: Bool) { credit -= withHandshake ? Self.price.secure : Self.price.plain }
}
