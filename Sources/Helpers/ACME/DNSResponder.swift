// `piko acme-dns`: serves `ChallengeZones` over UDP and TCP, on sockets that the supervisor has bound. Each line from the supervisor
// replaces all zones, and gets a line back.

internal import PikoBase
internal import PikoConfig
internal import PikoHelperJobs
internal import PikoJSON
internal import PikoMemory
internal import PikoReactor
internal import PikoTelemetry

/// The TCP side, and the zones of both sides.
final class DNSResponder: ListenerDelegate {
    fileprivate var zones = ChallengeZones([:], server: "")
    fileprivate var clients: [DNSClient] = []
    private var retry: CallbackTimer?

    /// A new connection displaces the oldest one, so idle connections can't keep the CA out.
    private static let clientsMax = 128
    fileprivate static let queryBytesMax = 4_096

    static func run(_ supervisor: HelperLine) throws(SystemError) -> Int32 {
        // Queries wait in the sockets until the zones are here. They would otherwise be refused.
        var next = supervisor.next()
        let responder = DNSResponder()
        let socket = try DatagramSocket(supervisor.loop, adopting: OwnedDescriptor(4), bytesMax: queryBytesMax)
        socket.delegate = DNSDatagrams(responder)
        let listener = try Listener(supervisor.loop, adopting: OwnedDescriptor(5), delegate: responder)
        if ProgramEnvironment.variables[ACMEHelper.unfilteredVariable] == nil { _ = try Confinement.filterSystemCalls() }
        while let message = next {
            let records = ChallengeRecords(message)
            responder.zones = ChallengeZones(records.values, server: records.server)
            supervisor.send(.object([]))
            next = supervisor.next()
        }
        socket.close()
        listener.close()
        return 1
    }

    override func accepted(_ listener: Listener, descriptor: consuming OwnedDescriptor) {
        guard let stream = try? Stream(listener.loop, adopting: descriptor) else { return }
        if clients.count >= Self.clientsMax { clients[0].close() }
        clients.append(DNSClient(stream, self))
    }

    override func acceptFailed(_ listener: Listener, error: SystemError) {
        retry = CallbackTimer(listener.loop) { listener.resume() }
        retry?.schedule(after: .seconds(1))
    }
}

private final class DNSDatagrams: DatagramDelegate {
    private let responder: DNSResponder

    init(_ responder: DNSResponder) { self.responder = responder }

    override func datagram(_ socket: DatagramSocket, bytes: Span<UInt8>, from: SocketAddress) {
        guard let response = responder.zones.response(to: [UInt8](copying: bytes), isDatagram: true) else { return }
        // Resolvers drop an answer from another address than they asked (RFC 2181 section 4.1).
        socket.reply(response.span)
    }
}

/// One TCP connection. Each message has its length in front.
private final class DNSClient: ChannelDelegate {
    private let stream: Stream
    private unowned let responder: DNSResponder
    private var input: [UInt8] = []
    private var timer: CallbackTimer?

    private static let timeMax = Duration.seconds(10)

    init(_ stream: Stream, _ responder: DNSResponder) {
        self.stream = stream
        self.responder = responder
        super.init()
        timer = CallbackTimer(stream.loop) { [unowned self] in close() }
        timer?.schedule(after: Self.timeMax)
        stream.delegate = self
        stream.resumeReading()
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        input += [UInt8](copying: bytes.span)
        while input.count >= 2 {
            let end = 2 + (Int(input[0]) << 8 | Int(input[1]))
            guard end <= DNSResponder.queryBytesMax, stream.isWritable else { return close() }
            guard end <= input.count else { return }
            guard let response = responder.zones.response(to: Array(input[2..<end]), isDatagram: false) else { return close() }
            input.removeFirst(end)
            let framed = [UInt8(response.count >> 8), UInt8(response.count & 0xFF)] + response
            stream.write(framed.span)
        }
    }

    override func channelEnded(_ channel: Channel) {
        stream.close()
        forget()
    }

    override func channelFailed(_ channel: Channel, error: ChannelError) { close() }

    func close() {
        stream.closeNow()
        forget()
    }

    private func forget() {
        timer?.cancel()
        responder.clients.removeAll { $0 === self }
    }
}
