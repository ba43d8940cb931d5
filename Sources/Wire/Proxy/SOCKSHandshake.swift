// A client's side of SOCKS5 (RFC 1928), with a user and a password (RFC 1929). Pure: bytes in, values out.
//
// The proxy's answers may arrive in any pieces. An answer that comes before its request is malformed.

internal import PikoBase

/// Why a SOCKS5 proxy gave no tunnel.
public enum SOCKSFailure: Error, Equatable, Sendable {
    /// The proxy accepts none of the offered authentication methods.
    case noMethod
    case wrongPassword
    /// The proxy's reply to CONNECT was not "succeeded".
    case refused(status: UInt8)
    case malformed
    /// The host, the user or the password does not fit into its field.
    case fieldTooLong
}

/// Asks a SOCKS5 proxy for one tunnel. The proxy resolves the host's name.
public struct SOCKSHandshake: Sendable {
    /// What the caller does next.
    public enum Step: Equatable, Sendable {
        case wait
        case send([UInt8])
        /// The tunnel is open, and these are its first bytes.
        case tunnel(early: [UInt8])
    }

    private enum Awaited {
        case method, passwordStatus, reply
    }

    private enum Method: UInt8 {
        case anonymous = 0
        case password = 2
    }

    private enum AddressType: UInt8 {
        case ipv4 = 1
        case name = 3
        case ipv6 = 4
    }

    private static let fieldBytesMax = 255
    private static let version: UInt8 = 5
    private static let passwordVersion: UInt8 = 1
    private static let connectCommand: UInt8 = 1

    private let host: String
    private let port: UInt16
    private let credentials: (user: String, password: String)?
    private var awaited = Awaited.method
    private var input: [UInt8] = []

    /// `host` is a name, or an IP address without brackets.
    public init(host: String, port: UInt16, credentials: (user: String, password: String)? = nil) {
        self.host = host
        self.port = port
        self.credentials = credentials
    }

    /// The client's first message.
    public var greeting: [UInt8] {
        let methods: [Method] = credentials == nil ? [.anonymous] : [.anonymous, .password]
        return [Self.version, UInt8(methods.count)] + methods.map(\.rawValue)
    }

    /// Takes the proxy's next bytes. Don't call it after a tunnel or an error.
    public mutating func take(_ bytes: Span<UInt8>) throws(SOCKSFailure) -> Step {
        for index in bytes.indices { input.append(bytes[index]) }
        // Each answer starts with a version and a code.
        guard input.count >= 2 else { return .wait }
        switch awaited {
        case .method: return .send(try answerMethod())
        case .passwordStatus: return .send(try answerPasswordStatus())
        case .reply: return try readReply()
        }
    }

    private mutating func answerMethod() throws(SOCKSFailure) -> [UInt8] {
        guard input[0] == Self.version, input.count == 2 else { throw .malformed }
        let method = Method(rawValue: input[1])
        input = []
        if method == .anonymous { return try connectRequest() }
        guard method == .password, let credentials else { throw .noMethod }
        awaited = .passwordStatus
        let user = try Self.field(credentials.user)
        let password = try Self.field(credentials.password)
        return [Self.passwordVersion] + user + password
    }

    private mutating func answerPasswordStatus() throws(SOCKSFailure) -> [UInt8] {
        // RFC 1929 section 2 requires version 1 here, but some proxies send 5.
        guard input[0] == Self.passwordVersion || input[0] == Self.version else { throw .malformed }
        guard input[1] == 0 else { throw .wrongPassword }
        guard input.count == 2 else { throw .malformed }
        input = []
        return try connectRequest()
    }

    private mutating func connectRequest() throws(SOCKSFailure) -> [UInt8] {
        awaited = .reply
        let address = try encodedHost()
        let portBytes = [UInt8(port >> 8), UInt8(port & 0xff)]
        return [Self.version, Self.connectCommand, 0] + address + portBytes
    }

    private func encodedHost() throws(SOCKSFailure) -> [UInt8] {
        guard let address = IPAddress(text: host) else {
            let name = try Self.field(host)
            return [AddressType.name.rawValue] + name
        }
        if address.isIPv4 { return [AddressType.ipv4.rawValue] + address.bytes.suffix(4) }
        return [AddressType.ipv6.rawValue] + address.bytes
    }

    /// A reply is a version, a status, a reserved byte, an address type, an address and a port.
    private func readReply() throws(SOCKSFailure) -> Step {
        guard input[0] == Self.version else { throw .malformed }
        guard input[1] == 0 else { throw .refused(status: input[1]) }
        guard input.count > 4 else { return .wait }
        guard let type = AddressType(rawValue: input[3]) else { throw .malformed }
        let addressBytes: Int =
            switch type {
            case .ipv4: 4
            case .ipv6: 16
            case .name: 1 + Int(input[4])
            }
        let length = 4 + addressBytes + 2
        return input.count < length ? .wait : .tunnel(early: Array(input[length...]))
    }

    private static func field(_ text: String) throws(SOCKSFailure) -> [UInt8] {
        guard text.utf8.count <= fieldBytesMax else { throw .fieldTooLong }
        return [UInt8(text.utf8.count)] + Array(text.utf8)
    }
}
