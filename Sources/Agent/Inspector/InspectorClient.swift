// A blocking client of the inspector's API, for the commands that talk to a running agent.

internal import Glibc
internal import PikoBase
internal import PikoMemory
internal import PikoReactor
internal import PikoTelemetry
internal import PikoWire

/// Sends one request at a time.
final class InspectorClient: ChannelDelegate {
    private let loop: Loop
    private let address: SocketAddress
    private let password: String
    private var input: [UInt8] = []
    private var hasEnded: Bool = false

    init(_ address: SocketAddress, password: String) throws(ProgramError) {
        self.address = address
        self.password = password
        do {
            loop = try Loop(backend: .epoll)
        } catch {
            throw ProgramError("\(error)")
        }
    }

    /// Sends a GET request, or a POST request if there is a body.
    func ask(_ target: String, _ json: JSONValue? = nil) throws(ProgramError) -> JSONValue {
        let body: [UInt8] = json?.bytes ?? []
        let head: String = """
            \(json == nil ? "GET" : "POST") \(target) HTTP/1.1\r\nHost: \(address)\r\nAuthorization: Basic \(Array(":\(password)".utf8).base64)\r\n\
            Content-Type: application/json\r\nContent-Length: \(body.count)\r\nConnection: close\r\n\r\n
            """
        exchange(head.latin1 + body)
        let response: [UInt8] = input
        guard let answer: Head = try? Head(validating: response, .response),
            let value: JSONValue = try? JSONValue.parse(response.span.extracting(droppingFirst: answer.length))
        else { throw ProgramError("no inspector answers at \(address); start the agent with --inspect, or set --inspect.addr") }
        guard answer.status == 200 else {
            throw ProgramError(TerminalText.safe(value["msg"]?.string ?? "\(address) answered \(answer.status)"))
        }
        return value
    }

    /// Waits between two polls.
    func pause() { usleep(200_000) }

    private func exchange(_ request: [UInt8]) {
        (input, hasEnded) = ([], false)
        guard let stream: Stream = try? Stream(loop, connectTo: address) else { return }
        stream.delegate = self
        stream.write(request.span)
        stream.resumeReading()
        let deadline: Instant = SystemClock.now + .seconds(30)
        while !hasEnded, input.count <= JSONValue.bytesMax, SystemClock.now < deadline { loop.runTurn(until: deadline) }
        stream.closeNow()
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) { input += [UInt8](copying: bytes.span) }
    override func channelEnded(_ channel: Channel) { hasEnded = true }
    override func channelFailed(_ channel: Channel, error: ChannelError) { hasEnded = true }
}
