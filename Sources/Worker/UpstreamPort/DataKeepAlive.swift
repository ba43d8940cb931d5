// How long the kernel waits for a silent agent on a data connection. A response or a stream waits like plain TCP. An idle connection, or a
// request that another agent can take, gives up after 11 s.

import PikoReactor
import PikoTransport

/// The keep-alive setting of one data connection.
enum DataKeepAlive {
    case brief
    case lasting

    /// A change costs system calls, so a timer makes it instead of each request. It comes before the first probe.
    static let reviewInterval = Duration.seconds(3)
    private static let quietTime = Duration.seconds(5)

    func apply(to channel: Channel) {
        switch self {
        // A user timeout would also end a stream whose reader merely pauses.
        case .brief: channel.setKeepAlive(idle: Self.quietTime, interval: .seconds(2), count: 3, userTimeout: .zero)
        case .lasting: channel.outlastAbsence(probingAfter: Self.quietTime)
        }
    }
}
