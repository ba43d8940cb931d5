// The requests of a `BodyProbe`, and the verdict on what comes back. Pure.
//
// The first request has an empty chunked body, so no application gets content to fail on. The second has no body. A service that skips
// unread bodies answers both alike and closes. Any other takes the last chunk for a request, which shows as a 400 or an early close.
//
// Some servers drop their read buffer after each request, and a short body with it. So the second request's method travels in the first
// write, and such a server gets a request without one.

internal import PikoWire

/// One probe of one connection.
struct ProbeMachine: ~Copyable {
    enum Step {
        case wait
        case sendRest
        case fail
    }

    private static let method = Array("OPTIONS ".utf8)
    static let answerBytesMax = 262_144

    /// What both requests have behind their method.
    private let head: [UInt8]
    private var reader = ResponseReader(to: .options)
    private var statuses: [Int] = []
    private var receivedBytes = 0

    init(pathPrefix: [UInt8], host: [UInt8]) {
        head = pathPrefix + Array("/.piko-probe HTTP/1.1\r\nHost: ".utf8) + host + Array("\r\n".utf8)
    }

    /// The first request, and the start of the second. Send it in one write.
    var opening: [UInt8] { Self.method + head + Array("Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n".utf8) + Self.method }

    /// The rest of the second request.
    var rest: [UInt8] { head + Array("Connection: close\r\n\r\n".utf8) }

    mutating func receive(_ bytes: Span<UInt8>) -> Step {
        receivedBytes += bytes.count
        guard receivedBytes <= Self.answerBytesMax else { return .fail }
        // The reader drops whatever follows a response, so it gets one byte at a time.
        for index in bytes.indices {
            guard statuses.count < 2 else { return .fail }
            do {
                try reader.read(bytes.extracting(index..<index + 1))
            } catch {
                return .fail
            }
            guard reader.response?.isComplete == true, let answer = reader.response else { continue }
            statuses.append(answer.status)
            reader = ResponseReader(to: .options)
            guard statuses.count == 1 else { continue }
            // Anything behind the first answer is an answer to the body.
            let isAlone = index == bytes.count - 1
            return isAlone && answer.head.isPersistent ? .sendRest : .fail
        }
        return .wait
    }

    /// The service has closed the connection. Returns whether it has passed.
    mutating func finish() -> Bool {
        reader.end()
        if let answer = reader.response, answer.isComplete { statuses.append(answer.status) }
        return statuses.count == 2 && statuses[0] == statuses[1] && statuses[0] != 400
    }
}
