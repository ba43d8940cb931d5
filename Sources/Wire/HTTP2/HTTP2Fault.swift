// What can go wrong on an HTTP/2 connection: the error codes of RFC 9113 section 7, and the reason that goes with one.

public import PikoBase

/// The code in RST_STREAM and GOAWAY.
public enum HTTP2ErrorCode: UInt32, Sendable {
    case noError, protocolError, internalError, flowControlError, settingsTimeout, streamClosed, frameSizeError, refusedStream, cancel
    case compressionError, connectError, enhanceYourCalm, inadequateSecurity, http11Required
}

/// The peer broke the protocol or reached a limit.
public struct HTTP2Fault: Error, Sendable {
    public let code: HTTP2ErrorCode
    /// For the log, and for the peer in GOAWAY.
    public let reason: StaticString
    /// The limit that was reached; nil for a protocol error.
    public let limit: HTTP2Limit?

    public init(_ code: HTTP2ErrorCode, _ reason: StaticString, limit: HTTP2Limit? = nil) {
        self.code = code
        self.reason = reason
        self.limit = limit
    }

    static func invalid(_ reason: StaticString) -> HTTP2Fault { HTTP2Fault(.protocolError, reason) }

    /// The peer reached a limit.
    public static func beyond(_ limit: HTTP2Limit, _ reason: StaticString) -> HTTP2Fault {
        HTTP2Fault(.enhanceYourCalm, reason, limit: limit)
    }
}
