// Queued connections get a worker's idle turns, and about a quarter of its busy ones. It counts work, so it holds at any CPU quota. Pure.

/// One credit for sorting and admitting, earned by requests. So the more clients dial, the fewer get a handshake.
struct IntakeShare {
    private static let price = (sort: 12, plain: 16, secure: 64)
    private static let creditMax = 256
    private static let creditOfRequest = 3
    /// A busy worker also has turns without a request, in which responses arrive.
    private static let busyTurnsOfRequest = 8

    private var credit = 0
    private var busyTurns = 0

    var hasCredit: Bool { credit > 0 }

    /// Takes the requests that have started since the last turn. Transfers don't count: one download would leave no turn idle.
    mutating func beginTurn(requests: Int) {
        busyTurns = requests > 0 ? Self.busyTurnsOfRequest : max(0, busyTurns - 1)
        let earned = min(Self.creditOfRequest * requests, Self.creditMax)
        credit = busyTurns == 0 ? Self.price.secure : min(credit, 0) + earned
    }

    mutating func sorted() { credit -= Self.price.sort }

    mutating func admitted(withHandshake: Bool) { credit -= withHandshake ? Self.price.secure : Self.price.plain }
}
