// A blocking client of the inspector's API, for the commands that talk to a running agent.

internal import Glibc
internal import PikoBase
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTransport
internal import PikoWire

/// Sends one request at a time.
final class InspectorClient {
    private let loop: Loop
    private let address: SocketAddress
    private let password: String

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
        let fields = ["Authorization: Basic \(Array(":\(password)".utf8).base64)", "Content-Type: application/json"]
        let answer = send(ClientRequest(json == nil ? .get : .post, target, host: "\(address)", fields: fields, body: json?.bytes ?? []))
        let body = answer?.body ?? []
        guard let answer, let value = try? JSONValue.parse(body.span)
        else { throw ProgramError("no inspector answers at \(address); start the agent with --inspect, or set --inspect.addr") }
        guard answer.status == 200 else {
            throw ProgramError(TerminalText.safe(value["msg"]?.string ?? "\(address) answered \(answer.status)"))
        }
        return value
    }

    /// Waits between two polls.
    func pause() { usleep(200_000) }

    private func send(_ request: ClientRequest) -> ClientResponse? {
        guard let stream = try? Stream(loop, connectTo: address) else { return nil }
        defer { stream.closeNow() }
        return try? HTTPClient(loop, deadline: SystemClock.now + .seconds(30)).wait(for: request, over: stream)
    }
}
