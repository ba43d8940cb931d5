// What an endpoint's rules change about one exchange, and the answers with which they refuse one.

public import PikoBase
internal import PikoMemory
internal import PikoReactor
public import PikoWire

/// Adjusts the exchange of a request that is being routed.
public enum ExchangeRules {
    /// The edits apply when the request is next sent on. Its head stays as it came, so it can still move to another worker.
    public static func edit(_ connection: HTTPConnection, _ edits: FieldEdits?) { connection.exchange.edits = edits }

    /// Sets the lines that the request gains when it is next sent to an agent or a service.
    public static func set(_ connection: HTTPConnection, ownFields: [UInt8]) { connection.exchange.ownFields = ownFields }

    /// Whether the request gets the `AdmissionMark` when it is next sent on.
    public static func mark(_ connection: HTTPConnection, isAdmitted: Bool) { connection.exchange.isAdmitted = isAdmitted }

    /// The request has waited for something else, which must not shorten its wait for an agent.
    public static func restartRoutingTime(_ connection: HTTPConnection) { connection.lastProgress = connection.context.loop.now }

    /// Answers `x-piko-expect`, although the sender counts as a client in every other respect.
    public static func continueUnprovenNode(_ connection: HTTPConnection) { connection.exchange.mayComeFromNode = true }

    /// Leaves out trailers of the request's body.
    public static func drop(_ connection: HTTPConnection, requestTrailers filter: TrailerFilter) {
        connection.exchange.request.drop(trailers: filter)
    }

    /// The same for the response. Call it from `willRespond`.
    public static func drop(_ connection: HTTPConnection, responseTrailers filter: TrailerFilter) {
        connection.exchange.response.drop(trailers: filter)
    }

    /// Replaces the time that the response's head may take. Nil: the usual time.
    public static func limit(_ connection: HTTPConnection, responseTimeout: Duration?) {
        connection.exchange.ownTimeout = responseTimeout
    }

    /// Cuts a chunked body before it exceeds the limit.
    public static func limit(_ connection: HTTPConnection, chunkedBytes: Int) { connection.attach(BodyLimit(chunkedBytes)) }

    public static let bodyTooLarge = HTTPError(status: 413, reason: "request body too large", cause: .bodyLimit)
}

private final class BodyLimit: ExchangeTap {
    private let bytesMax: Int
    private var count = 0

    init(_ bytesMax: Int) { self.bytesMax = bytesMax }

    override func admit(chunkBytes: Int, of side: Side) throws(HTTPError) {
        guard side == .request else { return }
        count += chunkBytes
        if count > bytesMax { throw ExchangeRules.bodyTooLarge }
    }

    override func restartRequest() { count = 0 }
}

/// A connection that may answer in place of an agent that has refused a visitor.
public protocol RefusalPresenter {
    /// Returns false if the client should get the agent's response.
    func presents(_ cause: FailureCause) -> Bool
}

/// A response that Piko makes itself, with fields that are only known at run time.
public struct OwnAnswer: Sendable {
    public var status: Int
    /// Whole field lines, including any Content-Type.
    public var fields: [UInt8]
    public var body: [UInt8]
    /// Set if the answer refuses the request.
    public var cause: FailureCause?
    /// Whether it is a route's own page.
    public var isPlanned = false

    public init(status: Int, fields: [UInt8], body: [UInt8] = [], cause: FailureCause? = nil) {
        self.status = status
        self.fields = fields
        self.body = body
        self.cause = cause
    }

    /// Answers the connection's current request.
    public func send(on connection: HTTPConnection) {
        guard connection.state == .routing || connection.state == .exchanging else { return }
        connection.summary.cause = cause
        connection.summary.isPlanned = isPlanned
        // Sharing the array saves an allocation.
        let earlier = connection.responseEdits.fields
        connection.responseEdits.fields = earlier.isEmpty ? fields : earlier + fields
        connection.respond(status: status, contentType: "", body: body.span)
    }
}
