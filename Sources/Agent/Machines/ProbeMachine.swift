// The requests of a `BodyProbe`, and the verdict on what comes back. Pure.
//
// The first request has a body that no application wants, and the second has none. A service that skips unread bodies answers both
// alike and closes. Any other takes the body for a request, which shows as a 400, a third answer or an early close.

internal import PikoWire

/// One probe of one connection.
struct ProbeMachine: ~Copyable {
    enum Step {
        case wait
        case sendSecond
        case fail
    }

    /// Some servers drop their read buffer after each request, so a short body would vanish with it.
    private static let bodyBytes = 16_384
    static let answerBytesMax = 262_144

    private let head: [UInt8]
    private var reader = ResponseReader(to: .options)
    private var statuses: [Int] = []
    private var receivedBytes = 0

    init(pathPrefix: [UInt8], host: [UInt8]) {
        head = Array("OPTIONS ".utf8) + pathPrefix + Array("/.piko-probe HTTP/1.1\r\nHost: ".utf8) + host + Array("\r\n".utf8)
    }

    var firstRequest: [UInt8] {
        let size = String(Self.bodyBytes, radix: 16)
        let body = String(repeating: "x", count: Self.bodyBytes)
        return head + Array("Transfer-Encoding: chunked\r\n\r\n\(size)\r\n\(body)\r\n0\r\n\r\n".utf8)
    }

    var secondRequest: [UInt8] { head + Array("Connection: close\r\n\r\n".utf8) }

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
            return isAlone && answer.head.isPersistent ? .sendSecond : .fail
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
