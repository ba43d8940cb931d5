// What became of one request: the facts that logs and counters are made of.

public import PikoBase

/// Who ended an exchange, or a connection of bytes.
public enum ExchangeOutcome: UInt8, Sendable {
    /// It came to its end: the service's answer went out whole.
    case completed
    /// The client left before the end.
    case client
    /// We answered in the service's place, or cut it: refused, too late, beyond a limit.
    case gateway
    /// The service, or what leads to it, broke.
    case service

    /// One side has broken. With a cause, Piko has cut that side, so its client or service is not to blame.
    init(brokenAt side: ExchangeOutcome, for cause: FailureCause?) { self = cause == nil ? side : .gateway }

    /// The word for logs.
    public var name: StaticString {
        switch self {
        case .completed: "completed"
        case .client: "client"
        case .gateway: "gateway"
        case .service: "service"
        }
    }
}

/// What became of one request, for logs and counters.
public struct ExchangeSummary: Sendable {
    /// The status sent, or 0 when the client got none.
    public var status = 0
    public var started = Instant(nanoseconds: 0)
    /// When the request's body was last passed on. Zero without a body.
    var bodyPassed = Instant(nanoseconds: 0)
    /// When the first byte of the response's head came from the service; nil: none came, or the answer is ours. Interim responses
    /// don't count.
    public var firstByte: Instant?
    /// Who ended it.
    public var outcome = ExchangeOutcome.completed
    public var requestBodyBytes: UInt64 = 0
    public var responseBodyBytes: UInt64 = 0
    /// Whether an upgrade turned the connection into a byte stream.
    public var wasUpgraded = false
    /// Whether the response was cut before its end.
    public var wasCut = false
    /// Why the service's response was refused or cut; nil: it was not.
    public var reason: StaticString?
    /// Upstream connections tried.
    public var attempts = 0
    /// The cause that was found where the request failed; nil: `failure` derives it.
    public var cause: FailureCause?
    /// Whether the configuration asks for this answer, so that no status makes it a failure.
    public var isPlanned = false

    public init() {}

    /// Since when the service owes its response. The time of an upload is the client's.
    public var waitBegan: Instant { max(started, bodyPassed) }

    /// The exchange has broken at that side. `cause`: why Piko cut it, if it did.
    mutating func noteCut(at side: ExchangeOutcome, for cause: FailureCause?) {
        wasCut = true
        outcome = ExchangeOutcome(brokenAt: side, for: cause)
        self.cause = cause ?? self.cause
    }

    /// Its byte stream is over. `early`: the bytes that were passed on before the relay began.
    public mutating func noteEnd(_ relay: RelayOutcome, early: (request: Int, response: Int)) {
        requestBodyBytes = relay.leftBytes &+ UInt64(early.request)
        responseBodyBytes = relay.rightBytes &+ UInt64(early.response)
        outcome = relay.endedBy
        cause = relay.cause
    }

    /// Why the request failed; nil: it didn't.
    public var failure: FailureCause? {
        if let cause { return cause }
        // A byte stream ends as either side likes.
        if status == 101 { return nil }
        switch outcome {
        case .client: return .clientLeft
        case .service: return reason == nil ? .serviceDisconnected : .invalidResponse
        case .gateway where status == 408: return .clientTimeout
        case .gateway: return status >= 400 && !isPlanned ? .invalidRequest : nil
        case .completed: return status >= 500 ? .serviceError : nil
        }
    }
}
