// The state of one request and its response. It is made anew for each request, so that nothing of the one before can be left in it.

internal import PikoBase
internal import PikoWire

/// One request, from its whole head on.
struct Exchange: ~Copyable {
    /// How far the response has come.
    enum Stage {
        case awaited, body, complete
    }

    /// What becomes of the request's body while the request may still go elsewhere.
    enum Retention {
        /// It is sent as it comes.
        case none
        /// What was sent stands in `input` too, before `inputOffset`.
        case kept
        /// None of it is sent before the next process of ours has said that it serves the request.
        case held
    }

    var trace = RequestTrace()
    /// The request's body, and the response's.
    var request: BodyFlow
    var response = BodyFlow()
    var stage = Stage.awaited
    /// Copies the start of both bodies.
    var tap: ExchangeTap?
    /// What the endpoint's rules change (`ExchangeRules`).
    var edits: FieldEdits?
    /// Field lines of ours for an agent or a service. They cost less than `edits`.
    var ownFields: [UInt8] = []
    var ownTimeout: Duration?
    /// Set if the request waits, or has waited, for its whole body.
    var held: HeldBody?
    /// Set while a response that has begun before the request's end may have to wait for it.
    var early: EarlyAnswer?
    /// How the request's body is framed.
    let framing: BodyFraming
    let wantsUpgrade: Bool
    /// For whom the request was written, and whether that one may say that it was not tried.
    var passage = Passage.service
    var mayBeDeclined = false
    var retention = Retention.none
    /// Whether any of the request's body went to an upstream: it can't be sent again then, unless it was kept.
    var bodyWasSent = false
    /// Upstream connections that broke before any answer and had been kept before: they say nothing of whether another attempt is worth it.
    var staleUpstreams = 0
    /// How often the request may have reached a service (`RunCount`).
    var runs = 0
    /// Whether the upstream's peer is taken for dead, but the request can't be sent again.
    var isGivenUp = false
    /// Whether the process of ours that holds the body back was told that it may come.
    var saidContinue = false
    /// Whether the upstream's `100 Continue` has gone to the client.
    var serviceSaidContinue = false
    /// Whether the request deserves the `AdmissionMark`.
    var isAdmitted = false
    /// Whether the sender may be a node that can't prove it. It holds a body back like any node.
    var mayComeFromNode = false
    /// The deadline of a gRPC call, which may be `never`; nil for other requests.
    var callDeadline: Instant?
    /// Whether the response lets its connection carry another one.
    var keepsUpstream = false
    /// Whether the upstream closed by itself within the response's body. The client then gets all that came.
    var upstreamHasClosed = false
    /// How long the client may still send its last request, after a response that did not say that the connection ends.
    var lingers = Duration.zero
    /// Where the stretch began in which the speed of the request's body is measured, and what had come of the body then.
    var rateStart: Instant
    var rateBytes: UInt64 = 0

    init(framing: BodyFraming = .none, wantsUpgrade: Bool = false, at now: Instant = Instant(nanoseconds: 0)) {
        self.framing = framing
        self.wantsUpgrade = wantsUpgrade
        rateStart = now
        request = BodyFlow(framing)
    }

    init(_ head: Head, _ bytes: Span<UInt8>, at now: Instant) {
        self.init(framing: BodyFraming.request(head), wantsUpgrade: head.upgradePresent, at: now)
        trace = RequestTrace(head, bytes)
        runs = RunCount.stated(head, bytes)
    }

    /// Whether any byte of a final response was sent.
    var hasResponded: Bool { stage != .awaited }
    var keepsBody: Bool { retention == .kept }
    var holdsBody: Bool { retention == .held }

    func responseTimeout(_ context: HTTPContext) -> Duration { ownTimeout ?? context.settings.responseTimeout }

    /// Whether the request has no response yet, and another upstream could take it.
    func isRepeatable(_ method: Method) -> Bool { stage == .awaited && method.isIdempotent && (!bodyWasSent || keepsBody) }

    /// How long the response's head may take.
    func headTimeout(_ context: HTTPContext) -> Duration { isGivenUp ? context.settings.routingTimeout : responseTimeout(context) }
}
