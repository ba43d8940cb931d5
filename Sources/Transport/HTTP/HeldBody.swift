// Waits for the whole body of a request that is being routed, so that it can be checked before the service sees any of it. The bytes stay
// in the connection's input, and `proceed` sends them on as usual.

internal import PikoBase
internal import PikoMemory
internal import PikoReactor
package import PikoWire

/// One request's body, while it arrives.
package final class HeldBody {
    private let bytesMax: Int
    private let reserve: (Int) -> Bool
    private let done: (Result<[UInt8], HTTPError>) -> Void
    private var decoder = ChunkedDecoder(isTolerant: false)
    private var body: [UInt8] = []
    /// How much of the input behind the head has been looked at.
    private var seen = 0

    private init(bytesMax: Int, reserve: @escaping (Int) -> Bool, done: @escaping (Result<[UInt8], HTTPError>) -> Void) {
        self.bytesMax = bytesMax
        self.reserve = reserve
        self.done = done
    }

    /// Calls `done` at most once, possibly at once. `reserve` must grant the memory for each piece. The caller limits the time.
    package static func hold(
        _ connection: HTTPConnection, bytesMax: Int, reserve: @escaping (Int) -> Bool, done: @escaping (Result<[UInt8], HTTPError>) -> Void
    ) {
        if connection.head.contentLength ?? 0 > UInt64(bytesMax) { return done(.failure(ExchangeRules.bodyTooLarge)) }
        guard connection.hasBodyToSend else { return done(.success([])) }
        // A server that holds the body back consumes one of these. The other is for a client that waits.
        for isAsked in [connection.isAskedToContinue, connection.head.expectContinue] where isAsked {
            HeadWriter.writeContinue(into: &connection.context.scratch)
            connection.context.flush(to: connection.channel)
            connection.exchange.saidContinue = true
        }
        let held = HeldBody(bytesMax: bytesMax, reserve: reserve, done: done)
        connection.exchange.held = held
        held.arrived(at: connection)
    }

    /// Stops waiting, without a call of `done`. Returns false if no body is awaited.
    package static func cancel(_ connection: HTTPConnection) -> Bool { connection.exchange.held.take() != nil }

    /// The connection has more input.
    func arrived(at connection: HTTPConnection) {
        let result: Result<[UInt8], HTTPError>
        do throws(HTTPError) {
            let range = connection.inputOffset + seen..<connection.input.count
            let length = connection.head.isChunked ? nil : Int(connection.head.contentLength ?? 0)
            guard reserve(range.count) else { throw HTTPError(status: 503, reason: "too many bodies are held", cause: .agentBusy) }
            seen += range.count
            let isWhole = try connection.input.withSpan(range) { (bytes: Span<UInt8>) throws(HTTPError) in try take(bytes, length: length) }
            // Tiny chunks could take any amount of framing.
            guard body.count <= bytesMax, isWhole || seen <= 2 * bytesMax + 65_536 else { throw ExchangeRules.bodyTooLarge }
            guard isWhole else { return connection.resumeClient() }
            result = .success(body)
        } catch {
            result = .failure(error)
        }
        connection.exchange.held = nil
        done(result)
    }

    /// Returns whether the body is whole. `length`: nil for chunks.
    private func take(_ bytes: Span<UInt8>, length: Int?) throws(HTTPError) -> Bool {
        if let length {
            body += [UInt8](copying: bytes.extracting(first: length - body.count))
            return body.count == length
        }
        var offset = 0
        while true {
            switch try decoder.next(bytes, at: &offset) {
            case .needMore: return false
            case .data(let range): body += [UInt8](copying: bytes.extracting(range))
            case .end: return true
            }
        }
    }
}
