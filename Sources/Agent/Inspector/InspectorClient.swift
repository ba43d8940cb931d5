// A blocking client of the inspector's API, for the commands that talk to a running agent.

internal import Glibc
internal import PikoBase
internal import PikoConfig
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTunnels
internal import PikoWire

/// Sends one request at a time.
final class InspectorClient {
    private let address: SocketAddress
    private let server: ServerURL
    private let password: String

    init(_ address: SocketAddress, password: String) throws(ProgramError) {
        guard let server = try? ServerURL(settingText: "http://\(address)") else {
            throw ProgramError("cannot connect to \(address); set --inspect.addr to the address that the agent printed")
        }
        self.server = server
        self.address = address
        self.password = password
    }

    /// Sends a GET request, or a POST request if there is a body.
    func ask(_ target: String, _ json: JSONValue? = nil) throws(ProgramError) -> JSONValue {
        let fields = ["Authorization: Basic \(Array(":\(password)".utf8).base64)", "Content-Type: application/json"]
        let answer = send(
            ClientRequest(json == nil ? .get : .post, target, host: "\(address)", fields: fields, body: json?.documentBytes ?? []))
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
        try? BlockingClient(within: .seconds(30), bytesMax: 2_097_152).send(request, to: server, tls: nil)
    }
}
