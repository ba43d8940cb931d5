// Why a message was refused, with the status that says so to a client.

public import PikoBase

/// The peer broke the protocol, or asked for what we do not do.
public struct HTTPError: Error, Sendable, CustomStringConvertible {
    /// The status to answer with. What a server sent wrongly is 502.
    public var status: Int
    /// One line, fit for a client's eyes and for a log.
    public var reason: StaticString

    /// The cause for logs and metrics; nil: the status says enough.
    public var cause: FailureCause?

    /// What the service's owner can do about it. Scripts match `reason`, so the hint travels in `x-piko-hint`.
    public var hint: StaticString?

    public init(status: Int, reason: StaticString, cause: FailureCause? = nil, hint: StaticString? = nil) {
        self.hint = hint
        self.status = status
        self.reason = reason
        self.cause = cause
    }

    /// A message that cannot be understood in exactly one way.
    static func malformed(_ reason: StaticString) -> HTTPError { HTTPError(status: 400, reason: reason) }

    /// The 504 of each time limit, which names its setting.
    public static let serverTimeout = timeout(
        "no response within the server's proxy.timeout; only its operator can raise that, for one endpoint with timeout in a rule")
    public static let listenerTimeout = timeout("no response within the timeout of the agent's listener (--timeout)")
    public static let connectTimeout = timeout("no connection to the service within the timeout of the agent's listener (--timeout)")
    public static let routingTimeout = timeout("no agent took the request within the server's proxy.timeout")

    private static func timeout(_ hint: StaticString) -> HTTPError {
        HTTPError(status: 504, reason: "upstream timeout", cause: .serviceTimeout, hint: hint)
    }

    /// The same error with another cause.
    public func with(_ cause: FailureCause) -> HTTPError { HTTPError(status: status, reason: reason, cause: cause, hint: hint) }

    public var description: String { "\(status) \(reason)" }
}
