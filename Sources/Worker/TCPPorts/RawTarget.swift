// Where a client without HTTP goes, and how that is told to a sibling or another node.

import PikoMemory
import PikoText
import PikoWire

/// The outcome of a port's or a TLS name's lookup.
struct RawTarget: Equatable {
    /// The whole name.
    let endpoint: String
    /// Whether we have answered the client's SSLRequest, so that its service still needs one.
    var isPostgres = false
    /// Whether the client speaks PostgreSQL, with an SSLRequest or without. It may send a CancelRequest on another connection.
    var mayCancel = false
    /// Whether the client's early bytes are a CancelRequest, and nothing else may pass. Such a client never moves to a sibling.
    var isCancel = false

    init(_ endpoint: String, isPostgres: Bool = false) {
        self.endpoint = endpoint
        self.isPostgres = isPostgres
        mayCancel = isPostgres
    }

    /// For a client whose TLS is passed through.
    init(_ endpoint: String, _ hello: ClientHello, isPostgres: Bool) {
        self.init(endpoint, isPostgres: isPostgres)
        if hello.offersPostgres { mayCancel = true }
    }

    /// What precedes the client's bytes when its socket moves to a sibling: flags, the name's length, and the name.
    var movePrefix: [UInt8] { [isPostgres ? 1 : 0, UInt8(clamping: endpoint.utf8.count)] + endpoint.utf8 }

    /// Takes the prefix off the input.
    init?(takingFrom input: inout ByteBuffer) {
        let start = [UInt8](copying: input.span.extracting(first: 2 + EndpointName.bytesMax))
        guard start.count >= 2, start[0] <= 1, start[1] > 0, start.count >= 2 + Int(start[1]) else { return nil }
        self.init(String(decoding: start[2..<2 + Int(start[1])], as: UTF8.self), isPostgres: start[0] == 1)
        input.consume(2 + Int(start[1]))
        var reader = ClientHelloReader()
        if (try? reader.read(input.span))?.offersPostgres == true { mayCancel = true }
    }
}

/// The request with which a worker asks a sibling or node for a TCP stream. It is the one that `piko forward` sends, so every version
/// serves it.
enum RawHop {
    /// What the answer means.
    enum Answer: Equatable {
        case incomplete
        /// The service's bytes start after `length`.
        case accepted(length: Int, hasLeftTLS: Bool = false)
        case declined
        case unreached(status: Int)
    }

    /// What a sibling without an agent sends in place of a response.
    private static let declinedMark: UInt8 = 0x15

    /// `name`: without the tenant. `fields`: whole lines.
    static func request(_ name: [UInt8], fields: [UInt8]) -> [UInt8] {
        var text = "GET /_piko/v1/tcp/" + PercentText.encode(bytes: name) { ASCII.isAlphanumeric($0, or: "-_") }
        text += " HTTP/1.1\r\nHost: 0.0.0.0\r\nConnection: Upgrade\r\nUpgrade: \(Direct.rawProtocol)\r\n"
        return Array(text.utf8) + fields + [0x0D, 0x0A]
    }

    static func answer(_ bytes: Span<UInt8>) -> Answer {
        if !bytes.isEmpty, bytes[0] == declinedMark { return .declined }
        var parser = HeadParser(kind: .response)
        var head = Head()
        guard let progress = try? parser.parse(bytes, into: &head) else { return .unreached(status: 502) }
        guard progress == .complete else { return .incomplete }
        if head.status == 101 {
            return .accepted(length: head.length, hasLeftTLS: Direct.names(head, bytes, .xPikoTransport, Direct.zeroCopy))
        }
        if let field = head.firstValue(of: .xPikoNode), !equalsIgnoringCase(bytes, field, "unreached") { return .declined }
        return .unreached(status: (501...504).contains(head.status) ? head.status : 502)
    }
}
