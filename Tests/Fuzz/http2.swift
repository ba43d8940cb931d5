// Fuzz driver of HTTP/2 frames and streams. The tests of Wire compile this file too, by a symbolic link, and replay the corpus.
//
// Input: a byte for our role (even: server) and the size of the pieces, then the frames after the preface. Whole or in pieces, they
// must give the same. A stream must become exactly one HTTP/1.1 message with its own content: anything else is smuggling.

import PikoBase
import PikoMemory

@testable import PikoWire

enum HTTP2Fuzz {
    /// What went wrong with this input; nil when nothing did.
    static func failure(of input: [UInt8]) -> String? {
        guard let mode = input.first else { return nil }
        let isServer = mode % 2 == 0
        let bytes = Array((isServer ? "\(HTTP2Session.preface)" : "").utf8) + [0, 0, 0, 4, 0, 0, 0, 0, 0] + input[1...]
        let (whole, pieces) = (Run(isServer, bytes, step: bytes.count), Run(isServer, bytes, step: Int(mode / 2) + 1))
        return whole.failure ?? (whole.transcript == pieces.transcript ? nil : "pieces give another result")
    }

    private final class Stream {
        var message = IncomingMessage()
        var text: [UInt8] = []
        var content: [UInt8] = []
    }

    private final class Run {
        let now = Instant(nanoseconds: 1)
        let session: HTTP2Session
        var streams: [Int: Stream] = [:]
        var transcript: [UInt8] = []
        var failure: String?

        init(_ isServer: Bool, _ bytes: [UInt8], step: Int) {
            var limits = HTTP2Limits()
            (limits.streamsMax, limits.headerListBytesMax) = (3, 1_024)
            session = HTTP2Session(role: isServer ? .server : .client, limits: limits, now: now)
            while !isServer, let slot = session.open() {
                streams[slot] = Stream()
                send("GET / HTTP/1.1\r\nHost: a\r\n\r\n", slot)
            }
            var offset = 0
            do throws(HTTP2Fault) {
                for end in stride(from: step, to: bytes.count + step, by: step) {
                    while let event = try session.next(bytes.span.extracting(first: end), at: &offset, now: now) {
                        try handle(event, bytes)
                    }
                }
            } catch {
                session.confirmGoAway(error)
            }
            if session.streamCount != streams.count || streams.count > 3 { failure = "wrong count of streams" }
            transcript += session.output.withSpan(0..<session.output.count) { [UInt8](copying: $0) }
        }

        func send(_ text: String, _ slot: Int) {
            var message = OutgoingMessage(session, slot: slot, isSecure: false)
            do { try message.write(text.utf8Span.span) } catch { failure = "our own message is refused" }
        }

        func handle(_ event: HTTP2Event, _ bytes: [UInt8]) throws(HTTP2Fault) {
            switch event {
            case .ready, .windowOpened: break
            case .reset(let slot, _): release(slot)
            case .fields(let slot, let isNew, let isEnd):
                if isNew { streams[slot] = Stream() }
                let request = session.role == .client ? RequestFacts(method: .get, isGRPC: false) : nil
                try pass(slot) { one throws(HTTP2Fault) in try one.message.receiveFields(of: session, isEnd: isEnd, answering: request) }
            case .data(let slot, let range, let isEnd):
                streams[slot]!.content += bytes[range]
                try pass(slot) { one throws(HTTP2Fault) in try one.message.receiveData(bytes.span.extracting(range), isEnd: isEnd) }
            }
        }

        func pass(_ slot: Int, _ part: (Stream) throws(HTTP2Fault) -> Void) throws(HTTP2Fault) {
            let stream = streams[slot]!
            do { try part(stream) } catch {
                try session.reject(slot, error, now: now)
                return release(slot)
            }
            var text = ByteBuffer()
            session.consumed(slot, count: stream.message.take(into: &text), keepsUp: true)
            stream.text += [UInt8](copying: text.span)
            guard stream.message.isTaken else { return }
            transcript += stream.text
            if (try? isOneMessage(stream.text, stream.content)) == false { failure = "another message than the stream's" }
            // Slot 0 stays half-closed.
            guard session.role == .server, slot != 0 else { return }
            send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\nA: b\r\n\r\n", slot)
            release(slot)
        }

        func release(_ slot: Int) {
            streams[slot] = nil
            session.release(slot, .cancel)
        }

        /// Throws if the HTTP/1.1 parser refuses the text, which is safe.
        func isOneMessage(_ text: [UInt8], _ content: [UInt8]) throws -> Bool {
            var parser = HeadParser(kind: session.role == .server ? .request : .response)
            var head = Head()
            guard try parser.parse(text.span, into: &head) == .complete else { return false }
            let rest = Array(text[head.length...])
            if head.kind == .response, head.status < 200 { return try isOneMessage(rest, content) }
            let framing = head.kind == .request ? BodyFraming.request(head) : try BodyFraming.response(head, to: .get)
            guard framing == .chunked else {
                return rest == content && (framing == .length(UInt64(rest.count)) || framing == .none && rest.isEmpty)
            }
            var decoder = ChunkedDecoder()
            var (offset, data) = (0, [UInt8]())
            while case .data(let range) = try decoder.next(rest.span, at: &offset) { data += rest[range] }
            return try decoder.next(rest.span, at: &offset) == .end && offset == rest.count && data == content
        }
    }
}

#if FUZZING
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzHTTP2(_ bytes: UnsafePointer<UInt8>, _ count: Int) -> Int32 {
    if let failure = HTTP2Fuzz.failure(of: Array(UnsafeBufferPointer(start: bytes, count: count))) { fatalError(failure) }
    return 0
}
#endif
