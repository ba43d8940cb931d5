// What listeners report, and how it reaches the subscribers.

internal import Synchronization

/// Something that happened to a listener. See ``PikoClient/events``.
public struct PikoEvent: Sendable {
    /// What happened. A `server` is written as `host:port`.
    public enum Kind: Sendable {
        /// An attempt to open a tunnel has started.
        case connecting(server: String)
        /// Clients can reach the endpoint through this server, at `publicURL` if the server names one.
        case connected(server: String, transport: PikoConfiguration.Transport, publicURL: String?)
        /// An attempt failed. A listener that has been connected before always tries again.
        case refused(server: String, error: PikoError)
        /// The server asked the listener to move. If `server` is `nil`, the listener itself is stopping.
        case draining(server: String?)
        /// A tunnel broke, and the listener will reconnect.
        case disconnected(server: String, reason: String)
        /// A connection was reset because ``PikoConfiguration/maxConnections`` are open.
        case overloaded
        /// A handler of ``PikoClient/serve(_:handler:)`` threw, and its connection was reset.
        case handlerFailed(any Error)
        /// The service behind ``PikoClient/forward(_:to:offer:)`` has stopped accepting connections.
        case serviceUnreachable(PikoAddress)
    }

    /// The listener's endpoint.
    public let endpoint: String
    /// What happened.
    public let kind: Kind
}

/// Copies each event to every subscriber.
final class EventHub: Sendable {
    private typealias Subscriber = AsyncStream<PikoEvent>.Continuation

    private static let unreadMax: Int = 256

    private let subscribers: Locked<[Int: Subscriber]> = Locked([:])
    private let lastNumber: Atomic<Int> = Atomic(0)

    deinit { for subscriber in subscribers.withLock({ $0 }).values { subscriber.finish() } }

    func subscribe() -> AsyncStream<PikoEvent> {
        AsyncStream(bufferingPolicy: .bufferingNewest(Self.unreadMax)) { subscriber in
            let number: Int = lastNumber.add(1, ordering: .relaxed).newValue
            subscribers.withLock { $0[number] = subscriber }
            subscriber.onTermination = { [weak self] _ in _ = self?.subscribers.withLock { $0.removeValue(forKey: number) } }
        }
    }

    func publish(_ kind: PikoEvent.Kind, endpoint: String) {
        for subscriber in subscribers.withLock({ $0 }).values { subscriber.yield(PikoEvent(endpoint: endpoint, kind: kind)) }
    }
}
