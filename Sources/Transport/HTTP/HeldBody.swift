// Waits for the whole body of a request that is being routed, so that it can be checked before the service sees any of it. The bytes stay
// in the connection's input, and `proceed` sends them on as usual.

internal import PikoBase
internal import PikoMemory
internal import PikoReactor
package import PikoWire

/// One request's body. It keeps `reserve`, and so the memory that was granted, until the exchange ends.
package final class HeldBody {
    private let bytesMax: Int
    private let reserve: (Int) -> Bool
    private let see: (Span<UInt8>) -> Void
    /// Nil once the body is whole or refused.
    private var done: ((HTTPError?) -> Void)?
    private var decoder = ChunkedDecoder(isTolerant: false)
    private var bodyBytes = 0
    /// How much of the input behind the head has been looked at.
    private(set) var seen = 0

    private init(bytesMax: Int, reserve: @escaping (Int) -> Bool, see: @escaping (Span<UInt8>) -> Void) {
        self.bytesMax = bytesMax
        self.reserve = reserve
        self.see = see
    }

    /// Shows each piece of the body to `see`, and calls `done` at most once, possibly at once. `reserve` must grant the memory for each
    /// piece. The caller limits the time.
    package static func hold(
        _ connection: HTTPConnection, bytesMax: Int, reserve: @escaping (Int) -> Bool, see: @escaping (Span<UInt8>) -> Void,
        done: @escaping (HTTPError?) -> Void
    ) {
        if connection.head.contentLength ?? 0 > UInt64(bytesMax) { return done(ExchangeRules.bodyTooLarge) }
        guard connection.hasBodyToSend else { return done(nil) }
        // A server that holds the body back consumes one of these. The other is for a client that waits.
        for isAsked in [connection.isAskedToContinue, connection.head.expectContinue] where isAsked {
            HeadWriter.writeContinue(into: &connection.context.scratch)
            connection.context.flush(to: connection.channel)
            connection.exchange.saidContinue = true
        }
        let held = HeldBody(bytesMax: bytesMax, reserve: reserve, see: see)
        held.done = done
        connection.exchange.held = held
        held.arrived(at: connection)
    }

    /// Lets go of the body, without a call of `done`. Returns false if no body is awaited.
    package static func cancel(_ connection: HTTPConnection) -> Bool { connection.exchange.held.take()?.done != nil }

    /// The connection has more input.
    func arrived(at connection: HTTPConnection) {
        guard done != nil else { return }
        var failure: HTTPError?
        do throws(HTTPError) {
            let range = connection.inputOffset + seen..<connection.input.count
            let length = connection.head.isChunked ? nil : Int(connection.head.contentLength ?? 0)
            guard reserve(range.count) else { throw HTTPError(status: 503, reason: "too many bodies are held", cause: .agentBusy) }
            seen += range.count
            let isWhole = try connection.input.withSpan(range) { (bytes: Span<UInt8>) throws(HTTPError) in try take(bytes, length: length) }
            // Tiny chunks could take any amount of framing.
            guard bodyBytes <= bytesMax, isWhole || seen <= 2 * bytesMax + 65_536 else { throw ExchangeRules.bodyTooLarge }
            guard isWhole else { return connection.resumeClient() }
        } catch {
            failure = error
        }
        done.take()?(failure)
    }

    /// Returns whether the body is whole. `length`: nil for chunks.
    private func take(_ bytes: Span<UInt8>, length: Int?) throws(HTTPError) -> Bool {
        if let length {
            add(bytes.extracting(first: length - bodyBytes))
            return bodyBytes == length
        }
        var offset = 0
        while true {
            switch try decoder.next(bytes, at: &offset) {
            case .needMore: return false
            case .data(let range): add(bytes.extracting(range))
            case .end: return true
            }
        }
    }

    private func add(_ data: Span<UInt8>) {
        bodyBytes += data.count
        see(data)
    }
}
