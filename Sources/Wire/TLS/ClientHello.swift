// Reads the server name from a TLS ClientHello (RFC 8446 section 4.1.2, RFC 6066 section 3), across records and segments.

import PikoMemory
import PikoText

/// Why a connection's first bytes are not a usable ClientHello.
public enum ClientHelloError: Error, Equatable, Sendable {
    case notTLS, tooLong, malformed

    /// For logs.
    public var reason: StaticString {
        switch self {
        case .notTLS: "the client does not speak TLS"
        case .tooLong: "the TLS ClientHello is longer than 16 KiB"
        case .malformed: "the TLS ClientHello is malformed"
        }
    }
}

/// What routing needs from a ClientHello.
public struct ClientHello: Equatable, Sendable {
    /// In lower case, without a final dot. Nil if the client sent none, or one that is not a host name.
    public let serverName: String?
    /// Whether the client offers only the protocol acme-tls/1, as a CA does that validates a name (RFC 8737).
    public private(set) var isChallenge = false
    /// Whether the client asks for a link between nodes.
    public private(set) var isLink = false
    /// Whether the client offers HTTP by ALPN, as every browser does.
    public private(set) var offersHTTP = false
    /// Whether it offers PostgreSQL by ALPN, as a client must that starts without an SSLRequest.
    public private(set) var offersPostgres = false

    public init(serverName: String?) { self.serverName = serverName }

    /// Fatal alerts, each as a whole record.
    public static let unrecognizedName: [UInt8] = [21, 3, 3, 0, 2, 2, 112]
    public static let decodeError: [UInt8] = [21, 3, 3, 0, 2, 2, 50]

    private static let challengeProtocols: [UInt8] = [0, 11, 10] + "acme-tls/1".utf8
    private static let linkProtocols = Array("\u{0}\u{15}\u{b}piko-link/1\u{8}http/1.1".utf8)

    /// `body`: the handshake message without its four header bytes.
    fileprivate init(body: Span<UInt8>) throws(ClientHelloError) {
        var fields = Vectors(0..<body.count)
        // Version and random; then session ID, cipher suites and compression methods.
        _ = try fields.take(34)
        for width in [1, 2, 1] { _ = try fields.vector(width, body) }
        var extensions = Vectors(fields.isEmpty ? 0..<0 : try fields.vector(2, body))
        var name: Range<Int>?
        guard fields.isEmpty else { throw .malformed }
        while !extensions.isEmpty {
            let type = try extensions.number(2, body)
            let range = try extensions.vector(2, body)
            if type == 16, range.count == Self.challengeProtocols.count {
                isChallenge = [UInt8](copying: body.extracting(range)) == Self.challengeProtocols
            }
            if type == 16, range.count == Self.linkProtocols.count {
                isLink = [UInt8](copying: body.extracting(range)) == Self.linkProtocols
            }
            if type == 16 {
                offersHTTP = Self.lists("h2", range, in: body) || Self.lists("http/1.1", range, in: body)
                offersPostgres = Self.lists("postgresql", range, in: body)
            }
            var content = Vectors(range)
            guard type == 0 else { continue }
            // With two names, the service might read another one than we do.
            var names = Vectors(try content.vector(2, body))
            guard name == nil, content.isEmpty, try names.number(1, body) == 0 else { throw .malformed }
            name = try names.vector(2, body)
            guard names.isEmpty else { throw .malformed }
        }
        serverName = Self.hostName(body.extracting(name ?? 0..<0))
    }

    /// The TLS library judges a malformed list.
    private static func lists(_ wanted: StaticString, _ range: Range<Int>, in body: Span<UInt8>) -> Bool {
        var protocols = Vectors(range.dropFirst(2))
        while let name = try? protocols.vector(1, body) {
            if equalsIgnoringCase(body, name, wanted) { return true }
        }
        return false
    }

    private static func hostName(_ bytes: Span<UInt8>) -> String? {
        var name = ASCII.lowercased(bytes)
        if name.last == UInt8(ascii: ".") { name.removeLast() }
        let isHost = name.allSatisfy { CharacterClass.isUnreserved($0) && $0 != UInt8(ascii: "~") }
        return isHost && (1...253).contains(name.count) ? String(decoding: name, as: UTF8.self) : nil
    }
}

/// Collects a ClientHello from its records. It looks at each record once, however the bytes arrive.
public struct ClientHelloReader: Sendable {
    /// The longest ClientHello.
    public static let bytesMax = 16_384
    /// The same with the headers of its records, which may be tiny.
    public static let wireBytesMax = 32_768

    private var offset = 0
    private var message: [UInt8] = []

    public init() {}

    /// `bytes` starts at the first record. After nil, call again with the same bytes and more.
    public mutating func read(_ bytes: Span<UInt8>) throws(ClientHelloError) -> ClientHello? {
        while offset < bytes.count {
            let isHandshake = bytes[offset] == 22 && (offset + 1 == bytes.count || bytes[offset + 1] == 3)
            guard isHandshake else { throw offset == 0 ? .notTLS : .malformed }
            guard offset + 5 <= bytes.count else { return nil }
            let length = Int(bytes[offset + 3]) << 8 | Int(bytes[offset + 4])
            let end = offset + 5 + length
            guard length > 0 else { throw .malformed }
            guard length <= Self.bytesMax, end <= Self.wireBytesMax else { throw .tooLong }
            guard end <= bytes.count else { return nil }
            message += [UInt8](copying: bytes.extracting(offset + 5..<end))
            offset = end
            guard message[0] == 1 else { throw .malformed }
            guard message.count >= 4 else { continue }
            let total = 4 + (Int(message[1]) << 16 | Int(message[2]) << 8 | Int(message[3]))
            guard total <= Self.bytesMax else { throw .tooLong }
            let whole = message
            if whole.count >= total { return try ClientHello(body: whole.span.extracting(4..<total)) }
        }
        return nil
    }
}

/// A cursor over TLS's big-endian numbers and length-prefixed vectors.
private struct Vectors {
    private var rest: Range<Int>

    init(_ range: Range<Int>) { rest = range }

    var isEmpty: Bool { rest.isEmpty }

    mutating func take(_ count: Int) throws(ClientHelloError) -> Range<Int> {
        guard count <= rest.count else { throw .malformed }
        defer { rest = rest.dropFirst(count) }
        return rest.prefix(count)
    }

    mutating func number(_ width: Int, _ bytes: Span<UInt8>) throws(ClientHelloError) -> Int {
        var value = 0
        for index in try take(width) { value = value << 8 | Int(bytes[index]) }
        return value
    }

    mutating func vector(_ width: Int, _ bytes: Span<UInt8>) throws(ClientHelloError) -> Range<Int> {
        try take(try number(width, bytes))
    }
}
