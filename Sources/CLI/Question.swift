// One question over one connection, waited for: the commands that ask a server do nothing else meanwhile, so they drive
// a loop of their own until the answer is there or the time is over.
internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoHelpers
internal import PikoMemory
internal import PikoReactor
internal import PikoTunnels
internal import PikoWire

/// Asks questions, each within the same time.
struct Questioner {
    /// The time for one question, from the look-up of the name to the last byte of the answer.
    static let timeMax = Duration.seconds(15)
    /// The longest answer.
    static let answerBytesMax = 16_777_216

    private let client: BlockingClient
    private var loop: Loop { client.loop }
    private var deadline: Instant { client.deadline }
    private let answerBytesMax: Int

    init(within time: Duration = Questioner.timeMax, answerBytesMax: Int = Questioner.answerBytesMax) throws(CommandFailure) {
        self.answerBytesMax = answerBytesMax
        do throws(RequestFailure) {
            client = try BlockingClient(within: time, bytesMax: answerBytesMax)
        } catch {
            throw CommandFailure("piko: \(error)")
        }
    }

    /// Requests a JSON document, over TLS if `secure` is set.
    func get(_ target: String, from server: ServerURL, secure: TLSContext?, fields: [String] = []) throws(CommandFailure) -> ClientResponse {
        let fields = ["User-Agent: piko/\(BuildInfo.version)", "Accept: application/json"] + fields
        return try send(ClientRequest(.get, target, host: server.authority, fields: fields), to: server, secure: secure)
    }

    func send(_ request: ClientRequest, to server: ServerURL, secure: TLSContext?) throws(CommandFailure) -> ClientResponse {
        do throws(RequestFailure) {
            return try client.send(request, to: server, tls: secure)
        } catch {
            switch error {
            case .dial(.failed), .dial(.timedOut): throw CommandFailure("\(error); does a server listen there?")
            default: throw CommandFailure(error.description)
            }
        }
    }

    /// Sends a line to a Unix socket and returns the line that comes back.
    func ask(_ line: [UInt8], at path: String) throws(CommandFailure) -> [UInt8] {
        do throws(SystemError) {
            return try call(line, at: path).bytes
        } catch {
            throw CommandFailure("\(error)")
        }
    }

    /// The same line, and the user who sent it.
    func call(_ line: [UInt8], at path: String) throws(SystemError) -> (bytes: [UInt8], peer: ServerUser?) {
        let stream = try Stream(loop, connectToUnix: path)
        defer { stream.closeNow() }
        stream.write(line.span)
        stream.resumeReading()
        let answer = try wait(on: stream) { $0.hasEnded || $0.bytes.last == UInt8(ascii: "\n") }
        return (answer.bytes, answer.peer)
    }

    /// The addresses of a name, or the address itself.
    func resolve(_ host: String, _ port: UInt16) throws(CommandFailure) -> [SocketAddress] {
        var result: Result<[SocketAddress], ResolveError>?
        let resolution = Resolver(loop).resolve(host: host, port: port) { result = $0 }
        while result == nil && loop.now < deadline { loop.runTurn(until: deadline) }
        switch result {
        case .success(let addresses): return addresses
        case .failure(let error): throw CommandFailure("\(host): \(error)")
        case nil:
            resolution.cancel()
            throw CommandFailure("\(host): the look-up of the name took too long")
        }
    }

    /// Why nothing accepts a TCP connection at the address. Nil if something does.
    static func knock(at address: SocketAddress) -> SystemError? {
        guard let questioner = try? Questioner(within: .seconds(2)) else { return SystemError(code: timedOut, call: "connect") }
        do throws(SystemError) {
            let stream = try Stream(questioner.loop, connectTo: address)
            defer { stream.closeNow() }
            _ = try questioner.wait(on: stream) { $0.isConnected }
            return nil
        } catch {
            return error
        }
    }

    private func wait(on stream: Stream, until isDone: (Answer) -> Bool) throws(SystemError) -> Answer {
        let answer = Answer()
        stream.delegate = answer
        while loop.now < deadline {
            loop.runTurn(until: deadline)
            if answer.bytes.count > answerBytesMax { throw SystemError(code: Self.messageTooLong, call: "read") }
            // A complete line counts even if the connection broke after it.
            if isDone(answer), answer.failure == nil || !answer.bytes.isEmpty { return answer }
            if let failure = answer.failure { throw failure }
        }
        stream.closeNow()
        throw SystemError(code: Self.timedOut, call: answer.isConnected ? "read" : "connect")
    }

    /// EMSGSIZE and ETIMEDOUT.
    private static let messageTooLong: Int32 = 90
    private static let timedOut: Int32 = 110
}

/// Collects what comes back.
private final class Answer: ChannelDelegate {
    var bytes: [UInt8] = []
    var isConnected = false
    var peer: ServerUser?
    var hasEnded = false
    var failure: SystemError?

    override func streamConnected(_ stream: Stream) { (isConnected, peer) = (true, ServerUser(peerOf: stream.descriptor)) }

    override func channel(_ channel: Channel, received piece: inout MutableSpan<UInt8>) {
        for index in piece.indices { bytes.append(piece[index]) }
    }

    override func channelEnded(_ channel: Channel) { hasEnded = true }

    override func channelFailed(_ channel: Channel, error: ChannelError) {
        failure = SystemError(code: error.systemCode, call: isConnected ? "read" : "connect")
    }
}

extension ChannelError {
    /// The errno, or ECONNRESET if there is none.
    fileprivate var systemCode: Int32 { if case .system(let code) = self { code } else { 104 } }
}
