// What an agent and its server say to each other beside the traffic: tokens, reports and orders. The agent program decides; this file only
// carries it.

internal import PikoBase
internal import PikoConfig
internal import PikoReactor
internal import PikoTransport
package import PikoWire

/// Supplies tokens for sessions, and looks after the sessions that take calls.
package protocol SessionKeeper: AnyObject {
    /// Whether tokens come from the server and not from the configuration.
    var enrols: Bool { get }
    /// A token from the server that is recent enough to use.
    var freshToken: String? { get }
    /// Gets a fresh token. `completion` runs once, later.
    func fetchToken(from server: ServerConnector, completion: @escaping (ConnectError?) -> Void)
    func tokenWasRefused(_ token: String)
    func sessionBegan(_ line: SessionLine)
}

/// Makes calls in one session.
package final class SessionLine {
    package let server: ServerConnector
    /// The token that the session began with, and how many seconds it had left. 0: it does not end the session.
    package let token: String
    package let secondsLeft: UInt64
    /// The server asks for a call.
    package var rung: () -> Void = {}
    /// The session is over or about to be replaced.
    package var ended: () -> Void = {}
    private var session: MuxSession?
    private weak var pool: DataPool?

    init(_ session: MuxSession?, _ connection: ServerConnection, secondsLeft: UInt64, pool: DataPool?) {
        self.session = session
        self.pool = pool
        self.secondsLeft = secondsLeft
        server = connection.server
        token = connection.token
    }

    /// Sends a line. `completion` gets the answer, or nil.
    package func call(_ line: [UInt8], completion: @escaping ([UInt8]?) -> Void) {
        guard let channel = session?.open() else { return completion(nil) }
        CallStream.write(line, to: channel)
        CallStream.read(from: channel, loop: server.loop) { answer in
            if answer != nil { channel.close() }
            completion(answer)
        }
    }

    /// New data connections use the credential that came with a renewal.
    package func use(credential: String) {
        guard session != nil, credential.utf8.count <= DirectCredential.textBytesMax else { return }
        if credential.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f }) { pool?.renewed(credential) }
    }

    func end() {
        guard session.take() != nil else { return }
        ended()
        (rung, ended) = ({}, {})
    }
}

extension ServerConnector {
    /// Sends a POST without a body to the upstream port, on a connection of its own. `completion` runs once, later.
    package func post(_ path: String, fields: [String], completion: @escaping (Result<ClientResponse, ConnectError>) -> Void) {
        let tenant = token.tenantID.isEmpty ? [] : ["x-piko-tenant-id: \(token.tenantID)"]
        let all = ["User-Agent: piko/\(BuildInfo.version)"] + tenant + fields
        let request = ClientRequest(.post, url.pathPrefix + path, host: url.authority, fields: all, body: [])
        let time = min(timeout, .seconds(15))
        let deadline = loop.now + time
        dial(within: time) { [self] result, answerDeadline in
            switch result {
            case .failure(let error): completion(.failure(ConnectError(status: nil, description: error.description)))
            case .success(let channel):
                let peer = channel.peer
                postedTo = peer
                let client = HTTPClient(loop, deadline: min(deadline, answerDeadline), bytesMax: CallStream.bytesMax)
                client.send(request, over: channel) { [self] outcome in
                    if case .failure = outcome, let peer { demote(peer, for: .failed) }
                    channel.close()
                    completion(outcome.mapError { ConnectError(status: nil, description: $0.description) })
                }
            }
        }
    }
}
