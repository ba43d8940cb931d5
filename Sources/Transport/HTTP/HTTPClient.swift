// The client for Piko's own HTTP requests, such as status commands, key sets and health checks. It works over any channel, so the caller
// chooses TCP, TLS or an HTTP/2 stream. The caller also closes the channel.

public import PikoBase
public import PikoReactor
public import PikoWire

/// One request and its response, with a deadline and a size limit.
public final class HTTPClient: ChannelDelegate {
    public enum Failure: Error, CustomStringConvertible {
        case timedOut, tooLarge, endedEarly
        case broken(ChannelError)
        case invalid(HTTPError)

        public var description: String {
            switch self {
            case .timedOut: "timed out"
            case .tooLarge: "the answer is too large"
            case .endedEarly: "the connection ended without an answer"
            case .broken: "the connection broke without an answer"
            case .invalid(let error): "the answer is not HTTP: \(error.reason)"
            }
        }
    }

    public typealias Outcome = Result<ClientResponse, Failure>

    /// Sees the response whenever more of it arrives, starting with its head. Return true to finish without the rest. To stream the
    /// body, take its bytes out of the response.
    public var isEnough: (inout ClientResponse) -> Bool = { _ in false }
    /// Limits the final head, together with interim responses.
    package var headBytesMax = Int.max
    private var receivedBytes = 0
    private let loop: Loop
    private let deadline: Instant
    private let bodyBytesMax: Int
    /// Bounds what the body's limit doesn't: interim responses and chunk framing.
    private var bytesLeft: Int
    private var reader = ResponseReader(to: .get)
    private var timer: CallbackTimer?
    private var done: ((Outcome) -> Void)?

    /// `bytesMax` limits the body, however it is framed.
    public init(_ loop: Loop, deadline: Instant, bytesMax: Int = 2_097_152) {
        self.loop = loop
        self.deadline = deadline
        bodyBytesMax = bytesMax
        bytesLeft = 2 * ResponseReader.headBytesMax + 8 * bytesMax
    }

    /// Sends the request and calls `done` once. The channel keeps the client alive. To cancel, release the client and close the channel.
    public func send(_ request: ClientRequest, over channel: Channel, done: @escaping (Outcome) -> Void) {
        let bytes = request.bytes
        self.done = done
        reader = ResponseReader(to: request.method)
        timer = CallbackTimer(loop) { [unowned self] in finish(.failure(.timedOut)) }
        timer?.schedule(at: deadline)
        channel.delegate = self
        channel.write(bytes.span)
        channel.resumeReading()
    }

    /// Sends the request and runs the loop until it has finished. For commands that do nothing else meanwhile.
    public func wait(for request: ClientRequest, over channel: Channel) throws(Failure) -> ClientResponse {
        var outcome: Outcome?
        send(request, over: channel) { outcome = $0 }
        while true {
            if let outcome { return try outcome.get() }
            loop.runTurn(until: deadline)
        }
    }

    public override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        guard done != nil else { return }
        bytesLeft -= bytes.count
        guard bytesLeft >= 0 else { return finish(.failure(.tooLarge)) }
        do {
            try reader.read(bytes.span)
            receivedBytes += bytes.count
            guard reader.response?.headBytes.count ?? receivedBytes <= headBytesMax else {
                return finish(.failure(.invalid(HTTPError(status: 502, reason: "its head is too large"))))
            }
            guard reader.bodyBytes <= bodyBytesMax else { return finish(.failure(.tooLarge)) }
            report(otherwise: nil)
        } catch {
            report(otherwise: .invalid(error))
        }
    }

    public override func channelEnded(_ channel: Channel) {
        reader.end()
        if done != nil { report(otherwise: .endedEarly) }
    }

    public override func channelFailed(_ channel: Channel, error: ChannelError) { finish(.failure(.broken(error))) }

    /// A failure does not count if the caller already has the part that it needs.
    private func report(otherwise failure: Failure?) {
        if var response = reader.response.take() {
            if isEnough(&response) || response.isComplete { return finish(.success(response)) }
            reader.response = response
        }
        if let failure { finish(.failure(failure)) }
    }

    private func finish(_ outcome: Outcome) {
        timer = nil
        done.take()?(outcome)
    }
}
