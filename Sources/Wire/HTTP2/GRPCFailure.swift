// The gRPC status and message for a call that ends without a status from its service.

public import PikoBase
internal import PikoMemory

/// Why a gRPC call failed on its way.
public struct GRPCFailure: Equatable, Sendable {
    enum Status: Int {
        case cancelled = 1, unknown = 2, deadlineExceeded = 4, permissionDenied = 7, resourceExhausted = 8
        case unimplemented = 12, internalError = 13, unavailable = 14, unauthenticated = 16
    }

    static let largeTrailers: GRPCFailure = GRPCFailure(.resourceExhausted, "the service's trailing metadata is too large")

    let status: Status
    /// Our own words: printable ASCII without `%`, so it needs no encoding.
    let message: String

    /// The call failed for a known cause.
    public init(_ cause: FailureCause) {
        switch cause {
        case .serviceTimeout, .clientTimeout: status = .deadlineExceeded
        case .clientLeft: status = .cancelled
        case .requestLimit, .streamLimit, .byteLimit, .bodyLimit: status = .resourceExhausted
        case .tenantSuspended, .addressDenied, .tokenEndpoint, .loginDenied, .crossOrigin: status = .permissionDenied
        case .loginRequired, .webhookSignature: status = .unauthenticated
        case .invalidRequest, .loopDetected: status = .internalError
        default: status = cause.isPublic ? .unavailable : .unauthenticated
        }
        message = cause.isPublic || cause == .tokenEndpoint ? "\(cause.text)" : "the token is missing or not valid"
    }

    /// The service reset the stream. The status is the one that a client would derive from the code.
    public init(reset code: HTTP2ErrorCode) {
        switch code {
        case .refusedStream: status = .unavailable
        case .cancel: status = .cancelled
        case .enhanceYourCalm: status = .resourceExhausted
        case .inadequateSecurity: status = .permissionDenied
        default: status = .internalError
        }
        message = "the service reset the stream with code \(code.rawValue)"
    }

    /// The answer is an HTTP response that is not gRPC.
    init(_ head: borrowing Head, _ bytes: Span<UInt8>) {
        if let field = head.firstValue(of: .xPikoCause),
            let cause = FailureCause.allCases.first(where: { equalsIgnoringCase(bytes, field, $0.name) })
        {
            self.init(cause)
        } else {
            self.init(httpStatus: head.status)
        }
    }

    /// The status is the one that a gRPC client would derive without us.
    private init(httpStatus: Int) {
        switch httpStatus {
        case 400: status = .internalError
        case 401: status = .unauthenticated
        case 403: status = .permissionDenied
        case 404: status = .unimplemented
        case 429, 502...504: status = .unavailable
        default: status = .unknown
        }
        message = "the answer is HTTP \(httpStatus) \(HeadWriter.reasonPhrase(httpStatus)), not gRPC"
    }

    /// We refused the call, for this reason.
    public init(httpStatus: Int, reason: StaticString, cause: FailureCause?) {
        // Where the cause is secret, the message must not say more than an HTTP client gets.
        if let cause, cause.isPublic || cause == .tokenEndpoint {
            self.init(cause)
        } else if httpStatus == 429 || httpStatus == 431 {
            self.init(.resourceExhausted, "\(reason)")
        } else if httpStatus == 405 || httpStatus == 501 {
            self.init(.unimplemented, "\(reason)")
        } else {
            self.init(GRPCFailure(httpStatus: httpStatus).status, "\(reason)")
        }
    }

    private init(_ status: Status, _ message: String) {
        self.status = status
        self.message = message
    }

    func writeLines(into lines: inout ByteBuffer) { lines.append("grpc-status: \(status.rawValue)\r\ngrpc-message: piko: \(message)\r\n") }
}
