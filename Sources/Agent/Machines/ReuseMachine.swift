// Decides whether a service keeps its connections open. Pure.
//
// Servers such as uWSGI close a connection just after their answer, without `Connection: close`. A request that crosses that close
// is lost, and a POST can't be repeated. So such a request reuses a connection only after the service has shown that it keeps them.

internal import PikoBase

/// What one service has shown about its connections.
struct ReuseMachine {
    enum Event {
        /// One connection has carried two answers.
        case secondAnswer
        /// A connection has been open for this long since its answer.
        case stayedOpen(Duration)
        /// The service has closed a connection this long after its only answer.
        case closedByService(after: Duration)
        /// We closed an idle connection, and the service then answered one that had been waiting.
        case closeFreedSlot
    }

    private static let proofTime = Duration.seconds(1)
    /// An overloaded uWSGI also answers a waiting connection after our close. So that sign does not count soon after its own closes.
    private static let suspicionTime = Duration.seconds(10)

    private(set) var keepsConnections = false
    private var suspectUntil = Instant(nanoseconds: 0)

    mutating func handle(_ event: Event, now: Instant) {
        switch event {
        case .secondAnswer:
            keepsConnections = true
        case .stayedOpen(let time):
            if time >= Self.proofTime { keepsConnections = true }
        case .closedByService(let time):
            keepsConnections = time >= Self.proofTime
            if !keepsConnections { suspectUntil = now + Self.suspicionTime }
        case .closeFreedSlot:
            if now >= suspectUntil { keepsConnections = true }
        }
    }
}
