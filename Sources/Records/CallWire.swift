// A call to a supervisor's gossip port: a preamble, a TLS handshake, one request and one answer, each behind its length.

internal import PikoCrypto

/// Why a call has no answer.
public enum CallFailure: Error, Equatable, Sendable, CustomStringConvertible {
    case unknownNode
    case tooOld
    case noClusterKey
    /// The two sides have different secrets.
    case otherKeys
    case failed(String)

    public var description: String {
        switch self {
        case .unknownNode: "it is not a member of the cluster"
        case .tooOld: "its version is too old; upgrade it"
        case .noClusterKey: "the cluster has no key; set cluster.gossip.secret_keys"
        case .otherKeys: "it has other keys; give the node that is new here the cluster's records.key, or run piko server join there"
        case .failed(let reason): reason
        }
    }
}

/// One side of a call. It does no I/O: after each step, write `takeOutput()` to the connection.
public final class CallWire {
    /// As the length of a gossip message it is too large, so the two can't be confused.
    public static let preamble = Array("PKC1".utf8)
    public static let messageBytesMax = 16 << 20
    /// What a stranger can make us read.
    private static let handshakeBytesMax = 16 << 10

    private let session: PSKSession
    private var prefix: [UInt8] = []
    private var unsent: [UInt8]?
    private var input: [UInt8] = []
    private var handshakeBytes = 0

    /// The caller's side. Nil: the request is too large, or OpenSSL refuses.
    public init?(calling secret: [UInt8], request: [UInt8]) {
        guard request.count <= Self.messageBytesMax, let session = PSKSession(isServer: false, secrets: [secret]) else { return nil }
        self.session = session
        (prefix, unsent) = (Self.preamble, request)
    }

    /// The other side, which gets the bytes behind the preamble.
    public init?(accepting secrets: [[UInt8]]) {
        guard let session = PSKSession(isServer: true, secrets: secrets) else { return nil }
        self.session = session
    }

    /// The index of the secret that the peer has proved. Nil during the handshake.
    public var provenSecret: Int? { session.provenSecret }

    /// Returns the peer's message once it is complete.
    public func receive(_ bytes: Span<UInt8>) throws(CallFailure) -> [UInt8]? {
        let wasProven = provenSecret != nil
        guard session.receive(bytes, into: &input) else { throw wasProven ? .failed("the connection broke") : .otherKeys }
        guard provenSecret != nil else {
            handshakeBytes += bytes.count
            if handshakeBytes > Self.handshakeBytesMax { throw .failed("the handshake is too long") }
            return nil
        }
        if let request = unsent.take() { try send(request) }
        guard input.count >= 4 else { return nil }
        var reader = RecordReader(input)
        guard let length = try? reader.count(max: Self.messageBytesMax), input.count <= 4 + length else {
            throw .failed("the message is too long")
        }
        guard input.count == 4 + length else { return nil }
        input = []
        return reader.rest
    }

    /// Sends the answer.
    public func send(_ message: [UInt8]) throws(CallFailure) {
        var writer = RecordWriter()
        writer.count(message.count)
        guard message.count <= Self.messageBytesMax, session.send(writer.bytes + message) else { throw .failed("cannot send the message") }
    }

    public func takeOutput() -> [UInt8] {
        defer { prefix = [] }
        return prefix + session.takeOutput()
    }
}

/// A request from one node to another.
public struct NodeRequest: Equatable, Sendable {
    public let sender: String
    /// Keeps another node at that address from answering in its place.
    public let receiver: String
    public let service: String
    public let body: [UInt8]

    public init(from sender: String, to receiver: String, service: String, body: [UInt8]) {
        (self.sender, self.receiver, self.service, self.body) = (sender, receiver, service, body)
    }

    public init?(_ bytes: [UInt8]) {
        var reader = RecordReader(bytes)
        let limit = RecordLimits.nodeBytesMax
        guard let names = try? (reader.text(max: limit), reader.text(max: limit), reader.text(max: limit)) else { return nil }
        self.init(from: names.0, to: names.1, service: names.2, body: reader.rest)
    }

    public var bytes: [UInt8] {
        var writer = RecordWriter()
        for name in [sender, receiver, service] { writer.text(name) }
        return writer.bytes + body
    }
}
