// The client's side of an upgrade on one of the server's own paths: connects nothing by itself, but takes a channel that is
// connected or connecting, sends the GET, and hands over either the upgraded connection or why there is none.
//
// It may offer two protocols at once, WebSocket and raw bytes: the server's 101 names the one that it took. WebSocket comes first in
// the Upgrade field, though a server that knows both takes the raw bytes: servers that read the field with gorilla/websocket, the
// original Piko among them, stop at the "/" of the other name.

package import PikoBase
internal import PikoMemory
public import PikoReactor
public import PikoWire

/// Why an upgrade did not come about.
public enum UpgradeFailure: Error, Sendable {
    /// The server answered with another status; `message` is what its JSON or text body said, shortened.
    case refused(status: Int, message: String)
    /// The connection could not be made or broke.
    case connection(ChannelError)
    /// What came is not an answer to the upgrade.
    case protocolViolation(String)
    /// It took longer than the time allowed.
    case timeout

    /// The status of the answer; nil: there was none.
    public var status: Int? { if case .refused(let status, _) = self { status } else { nil } }

    /// A sentence for the log.
    public var text: String {
        switch self {
        case .refused(let status, let message): message.isEmpty ? "status \(status)" : "status \(status): \(message)"
        case .connection(.system(let code)): SystemError(code: code, call: "connect").description
        case .connection(.reset): "connection reset"
        case .connection(.protocolViolation): "protocol violation"
        case .connection(.carrierLost), .connection(.truncated): "connection closed"
        case .protocolViolation(let what): what
        case .timeout: "timeout"
        }
    }
}

/// What is asked of the server.
public struct UpgradeRequest {
    /// The path.
    public var target: String
    /// The value of Host.
    public var host: String
    public var userAgent = "piko/\(BuildInfo.version)"
    /// Further fields, each `Name: value`.
    public var fields: [String] = []
    /// Further elements of Connection.
    public var connectionOptions: [StaticString] = []
    /// A protocol whose bytes are not framed, offered beside WebSocket.
    public var raw: StaticString?
    /// Whether WebSocket is offered.
    public var webSocket: Bool
    /// Whether the server is asked to check that the request arrives unchanged.
    public var hasDigest: Bool = false

    public init(target: String, host: String, raw: StaticString? = nil, webSocket: Bool) {
        self.target = target
        self.host = host
        self.raw = raw
        self.webSocket = webSocket
    }
}

/// What the server granted.
public struct Upgraded {
    /// How bytes travel from here on.
    public enum Carrier {
        case webSocket(WebSocketChannel)
        /// The socket, perhaps with TLS, and what came behind the 101.
        case raw(Channel, leftover: [UInt8])
    }

    public var carrier: Carrier
    /// Whether the server takes data connections beside this session, within these limits.
    public var pool: DirectPoolLimits?
    /// Whether every stream of the session begins with a preamble.
    public var sendsPreambles = false
    /// Whether the server goes by what the agent says of its service's health.
    public var heedsHealth = false
    /// Whether later raw connections may send data before their 101.
    public var permitsEarlyData: Bool = false
    /// Whether the server has accepted a `ZeroCopyOffer`, and what it says beside that (`Direct.addressList`, `Direct.home`).
    package var permitsZeroCopy = false
    package var hasAddressList = false
    package var isHome = false
    /// Whether the node would not use this data connection (`Direct.redial`).
    package var asksToRedial = false
    /// Whether the server marks the requests that came through another worker or node.
    package var marksDetours = false
    /// Whether an HTTP proxy has changed the request.
    public var wasRewritten: Bool = false
    /// Whether the session's server answers path probes.
    public var answersProbes: Bool = false
    public var answersEchoes: Bool = false
    /// Whether the session's server seems to be the original Piko.
    public var isOriginal: Bool = false
    /// The credential for data connections.
    public var credential: String?
    /// The URL at which clients reach the endpoint, if the server names one. Printable ASCII only.
    public var publicURL: String?
    /// How many other tunnels serve the endpoint, if the server says so.
    public var otherTunnels: Int = 0
    /// Whether the server says that the endpoint's clients need a token.
    public var clientsNeedToken = false
    /// Tells nodes behind one URL apart. Set if the request had `x-piko-avoid` and the server knows that header.
    public var nodeTag: UInt64?
    /// The server's numbers for its node and for the session, which the agent uses in calls. Nil if the server states none.
    public var nodeMark: UInt64?
    public var sessionNumber: UInt64?
    /// Marks the node's statements about visitors on this connection (`Direct.visitor`).
    package var visitorKey: [UInt8]?
    /// The answer to `x-piko-offer`. Nil if the server doesn't know that header.
    public var offer: String?
    /// Set if the server takes calls in the session: the seconds until the token ends it, or 0 for never.
    public var secondsLeft: UInt64?
    /// Set if the server orders certificates: the seconds until the agent should ask about them. 0: one is missing.
    public var certificateDelay: Int64?
}

extension UpgradeClient {
    /// What a refusal says that a tunnel would have been granted. Nil if it says nothing.
    package var preview: Upgraded? {
        guard isRefused, head.contains(.xPikoTransport) else { return nil }
        var preview = Upgraded(carrier: .raw(channel, leftover: []))
        input.withSpan(0..<head.length) { readGrant($0, into: &preview) }
        // A real tunnel gets a credential with its pool.
        if preview.pool != nil { preview.credential = "" }
        return preview
    }

    /// What the answer said the time is, in the words of its Date field; nil: nothing.
    public var answerDate: String? {
        guard head.length > 0, let value = head.firstValue(of: .date), value.count <= 64 else { return nil }
        return input.withSpan(value) { String(decoding: [UInt8](copying: $0), as: UTF8.self) }
    }
}

/// One upgrade. Keeps itself alive through its stream until it has ended.
public final class UpgradeClient: ChannelDelegate {
    private let loop: Loop
    private let channel: Channel
    private let wanted: UpgradeRequest
    private let completion: (Result<Upgraded, UpgradeFailure>) -> Void
    private var request = ByteBuffer()
    private var key = ByteBuffer()
    private var parser = HeadParser(kind: .response, limits: HeadLimits())
    private var head = Head()
    private var input = ByteBuffer()
    private var timer: CallbackTimer?
    /// Looks at what came before the request was sent, but not within the call that makes this object.
    private var earlyLook: CallbackTimer?
    private var isOver = false
    private var isRefused = false
    /// Reads a refusal, once `head` has shown that the answer is one.
    private var refusal = ResponseReader(to: .get)
    private var refusalBytes = 0
    /// Whether a refusal came from something in front of the server. Every Piko, the original too, answers `{"error":"…"}`.
    package private(set) var isRefusalForeign = false
    /// The cause that a refusal states.
    package private(set) var refusalCause: FailureCause?

    /// The most of a refusal's body that is read.
    private static let bodyBytesMax = 4_096
    /// The same with its framing, which may also hold chunk extensions and trailers.
    private static let framedBytesMax = 8 * bodyBytesMax

    /// Sends the request, and tells `completion` within `timeout`, counted from now. `early`: what was received of the channel
    /// before.
    public init(
        _ loop: Loop, over channel: Channel, isConnected: Bool, early: [UInt8] = [], request wanted: UpgradeRequest, timeout: Duration,
        completion: @escaping (Result<Upgraded, UpgradeFailure>) -> Void
    ) {
        self.loop = loop
        self.channel = channel
        self.wanted = wanted
        self.completion = completion
        super.init()
        writeRequest()
        if !early.isEmpty {
            input.append(early.span)
            earlyLook = CallbackTimer(loop) { [unowned self] in if !self.isOver { self.look() } }
            earlyLook?.schedule(after: .zero)
        }
        timer = CallbackTimer(loop) { [unowned self] in if isRefused { refused() } else { fail(.timeout) } }
        timer?.schedule(after: timeout)
        channel.delegate = self
        if isConnected { send() }
    }

    private func writeRequest() {
        request.append("GET \(wanted.target) HTTP/1.1\r\nHost: \(wanted.host)\r\nUser-Agent: \(wanted.userAgent)\r\nConnection: Upgrade")
        for option in wanted.connectionOptions { request.append(", \(option)") }
        request.append("\r\nUpgrade: ")
        if wanted.webSocket { request.append("websocket") }
        if let raw = wanted.raw {
            if wanted.webSocket { request.append(", ") }
            request.append(raw)
        }
        request.append("\r\n")
        if wanted.webSocket {
            WebSocketHandshake.makeKey(random: Random.bytes(16).span, into: &key)
            request.append("Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ")
            request.append(key.span)
            request.append("\r\n")
        }
        for field in wanted.fields { request.append(field + "\r\n") }
        if wanted.hasDigest { HeadDigest.finish(&request) } else { request.append("\r\n") }
    }

    /// Gives up; `completion` is not told.
    public func cancel() {
        guard !isOver else { return }
        isOver = true
        timer?.cancel()
        drop()
    }

    private func drop() {
        if let stream = channel as? Stream { stream.closeNow() } else { channel.abort() }
    }

    private func send() {
        channel.write(request.span)
        request.removeAll()
        channel.resumeReading()
    }

    public override func streamConnected(_ stream: Stream) { send() }

    public override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        guard !isOver else { return }
        if isRefused { return readRefusal(bytes.span) }
        input.append(bytes.span)
        look()
    }

    private func look() {
        guard !isRefused else { return }
        do throws(HTTPError) {
            guard try readFinalHead() else { return }
        } catch {
            fail(.protocolViolation("the answer to the upgrade is not HTTP: \(error.reason)"))
            return
        }
        if head.status == 101 {
            upgraded()
        } else {
            isRefused = true
            let received = input.withSpan(0..<input.count) { [UInt8](copying: $0) }
            readRefusal(received.span)
        }
    }

    /// Returns true once `input` starts with a complete head that is no interim response.
    private func readFinalHead() throws(HTTPError) -> Bool {
        while true {
            let progress = try input.withSpan(0..<input.count) { bytes throws(HTTPError) in try parser.parse(bytes, into: &head) }
            guard progress == .complete else { return false }
            if head.status >= 200 || head.status == 101 { return true }
            input.consume(head.length)
            parser.reset()
            head = Head()
        }
    }

    private func readRefusal(_ bytes: Span<UInt8>) {
        do throws(HTTPError) {
            try refusal.read(bytes)
        } catch {
            // The status counts, even if the body is broken.
            return refused()
        }
        refusalBytes += bytes.count
        let hasEnough = refusal.bodyBytes >= Self.bodyBytesMax || refusalBytes - head.length >= Self.framedBytesMax
        if hasEnough || refusal.response?.isComplete == true { refused() }
    }

    private func upgraded() {
        var result = Upgraded(carrier: .raw(channel, leftover: []))
        let accepted = input.withSpan(0..<head.length) { bytes in
            readGrant(bytes, into: &result)
            return acceptedProtocol(bytes)
        }
        guard let accepted else {
            fail(.protocolViolation(
                wanted.webSocket ? "the answer to the upgrade is not that of a WebSocket" : "the server took no protocol that was offered"))
            return
        }
        isOver = true
        timer?.cancel()
        let leftover = input.withSpan(head.length..<input.count) { [UInt8](copying: $0) }
        switch accepted {
        case .raw:
            channel.delegate = nil
            channel.pauseReading()
            result.carrier = .raw(channel, leftover: leftover)
        case .webSocket:
            var buffer = ByteBuffer()
            buffer.append(leftover.span)
            let framed = WebSocketChannel(loop, over: channel, role: .client, leftover: buffer)
            framed.expectsClose = input.withSpan(0..<head.length) { Direct.names(head, $0, .xPikoTransport, WebSocketChannel.closePromise) }
            result.carrier = .webSocket(framed)
        }
        completion(.success(result))
    }

    private enum Accepted { case raw, webSocket }

    private func acceptedProtocol(_ bytes: Span<UInt8>) -> Accepted? {
        if let raw = wanted.raw, head.connectionUpgrade, Direct.names(head, bytes, .upgrade, raw) { return .raw }
        guard wanted.webSocket else { return nil }
        return key.withSpan(0..<key.count) { key in WebSocketUpgrade.isAccepted(head, bytes, key: key) } ? .webSocket : nil
    }

    /// What the 101 says about data connections.
    private func readGrant(_ bytes: Span<UInt8>, into result: inout Upgraded) {
        if let value = head.firstValue(of: .xPikoCredential), value.count <= DirectCredential.textBytesMax {
            result.credential = String(decoding: [UInt8](copying: bytes.extracting(value)), as: UTF8.self)
        }
        for field in head.fields where field.value.count <= 2_048 && equalsIgnoringCase(bytes, field.name, "x-piko-public-url") {
            let text: [UInt8] = [UInt8](copying: bytes.extracting(field.value))
            if !text.isEmpty, text.allSatisfy({ $0 > 0x20 && $0 < 0x7f }) { result.publicURL = String(decoding: text, as: UTF8.self) }
        }
        for field in head.fields where field.value.count <= 256 && equalsIgnoringCase(bytes, field.name, "x-piko-offer") {
            result.offer = String(decoding: [UInt8](copying: bytes.extracting(field.value)), as: UTF8.self)
        }
        for field in head.fields where equalsIgnoringCase(bytes, field.name, "x-piko-needs-token") { result.clientsNeedToken = true }
        for field in head.fields where field.value.count <= 9 && equalsIgnoringCase(bytes, field.name, "x-piko-other-tunnels") {
            result.otherTunnels = Int(String(decoding: [UInt8](copying: bytes.extracting(field.value)), as: UTF8.self)) ?? 0
        }
        for field in head.fields where field.value.count == 32 && equalsIgnoringCase(bytes, field.name, "x-piko-visitor-key") {
            result.visitorKey = [UInt8](copying: bytes.extracting(field.value))
        }
        result.nodeTag = head.number(named: "x-piko-node-tag", in: bytes)
        result.nodeMark = head.number(named: "x-piko-node-mark", in: bytes)
        result.sessionNumber = head.number(named: "x-piko-session-number", in: bytes)
        result.secondsLeft = head.number(named: "x-piko-calls", in: bytes)
        for field in head.fields where field.value.count <= 9 && equalsIgnoringCase(bytes, field.name, "x-piko-certificates") {
            result.certificateDelay = Int64(String(decoding: [UInt8](copying: bytes.extracting(field.value)), as: UTF8.self))
        }
        result.sendsPreambles = Direct.names(head, bytes, .xPikoTransport, Direct.preambles)
        result.permitsEarlyData = Direct.names(head, bytes, .xPikoTransport, Direct.earlyData)
        result.permitsZeroCopy = Direct.names(head, bytes, .xPikoTransport, Direct.zeroCopy)
        result.hasAddressList = Direct.names(head, bytes, .xPikoTransport, Direct.addressList)
        result.marksDetours = Direct.names(head, bytes, .xPikoTransport, Direct.shortcut)
        result.isHome = Direct.names(head, bytes, .xPikoTransport, Direct.home)
        result.asksToRedial = Direct.names(head, bytes, .xPikoTransport, Direct.redial)
        result.wasRewritten = Direct.names(head, bytes, .xPikoTransport, Direct.rewritten)
        result.answersProbes = Direct.names(head, bytes, .xPikoTransport, Direct.probes)
        result.answersEchoes = Direct.names(head, bytes, .xPikoTransport, Direct.echoes)
        // Our oldest release may send only Date. A proxy that adds Date usually adds Server too.
        result.isOriginal = !head.contains(.xPikoTransport) && (!head.contains(.date) || head.contains(.server))
        result.heedsHealth = Direct.names(head, bytes, .xPikoTransport, Direct.health)
        if Direct.names(head, bytes, .xPikoTransport, Direct.transport), let value = head.firstValue(of: .xPikoPool) {
            result.pool = DirectPoolLimits(bytes, value)
        }
    }

    private func refused() {
        let body: [UInt8] = refusal.response?.body ?? []
        var message = String(decoding: body.prefix(Self.bodyBytesMax).filter { $0 >= 0x20 }, as: UTF8.self)
        let prefix = "{\"error\":\""
        isRefusalForeign = !head.contains(.xPikoCause) && !message.hasPrefix(prefix)
        refusalCause = input.withSpan(0..<head.length) { head.statedCause(in: $0) }
        if message.hasPrefix(prefix), let end = message.dropFirst(prefix.count).firstIndex(of: "\"") {
            message = String(message.dropFirst(prefix.count)[..<end])
        }
        input.withSpan(0..<head.length) { text in
            for field in head.fields where field.value.count <= 256 && equalsIgnoringCase(text, field.name, "x-piko-hint") {
                let hint = [UInt8](copying: text.extracting(field.value)).filter { $0 >= 0x20 && $0 < 0x7f }
                message += " (\(String(decoding: hint, as: UTF8.self)))"
                break
            }
        }
        fail(.refused(status: head.status, message: message))
    }

    public override func channelEnded(_ channel: Channel) {
        if isRefused { refused() } else { fail(.connection(.carrierLost)) }
    }

    public override func channelFailed(_ channel: Channel, error: ChannelError) {
        guard !isOver else { return }
        if isRefused { return refused() }
        // A server that wants no such client says so behind the handshake.
        if let secure = channel as? TLSChannel, !secure.failure.isEmpty { return fail(.protocolViolation(secure.failure)) }
        fail(.connection(error))
    }

    private func fail(_ failure: UpgradeFailure) {
        guard !isOver else { return }
        isOver = true
        timer?.cancel()
        drop()
        completion(.failure(failure))
    }
}

extension Head {
    fileprivate func number(named name: StaticString, in bytes: Span<UInt8>) -> UInt64? {
        for field in fields where field.value.count <= 20 && equalsIgnoringCase(bytes, field.name, name) {
            return UInt64(String(decoding: [UInt8](copying: bytes.extracting(field.value)), as: UTF8.self))
        }
        return nil
    }
}
