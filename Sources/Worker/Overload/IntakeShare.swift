// How much of a turn goes to new connections. It counts work instead of time, so it holds at any CPU quota. Pure.

/// The credit for sorting new connections into queues, and for admitting them.
struct IntakeShare {
    enum Load {
        /// Requests are served at once.
        case light
        /// Requests wait noticeably in their sockets.
        case busy
        /// Requests wait in the `RequestQueue`.
        case saturated
    }

    private static let sortsMax = 32
    /// Sorting and shedding one connection costs about half as much as a request. So this leaves most of the time to requests.
    private static let requestsPerSort = 2
    /// A handshake costs about as much as this many requests.
    private static let requestsPerHandshake = 16
    /// A saturated worker starts this many requests for each connection that it admits.
    private static let admissionPrice = (plain: 8, secure: 32)
    private static let admissionCreditMax = 128

    /// Counted in requests.
    private var sortCredit = 0
    private var admissionCredit = 0

    var maySort: Bool { sortCredit >= Self.requestsPerSort }
    var mayAdmit: Bool { admissionCredit > 0 }

    /// `requests`: how many have started since the last turn.
    mutating func beginTurn(_ load: Load, requests: Int) {
        let full = Self.sortsMax * Self.requestsPerSort
        sortCredit = load == .light ? full : min(full, sortCredit + requests + 1)
        admissionCredit = load == .saturated ? min(admissionCredit, 0) + requests : Self.admissionCreditMax
        admissionCredit = min(admissionCredit, Self.admissionCreditMax)
    }

    mutating func sorted() { sortCredit -= Self.requestsPerSort }

    mutating func admitted(withHandshake: Bool) {
        admissionCredit -= withHandshake ? Self.admissionPrice.secure : Self.admissionPrice.plain
        sortCredit += withHandshake ? Self.requestsPerHandshake : Self.requestsPerSort
    }
}
