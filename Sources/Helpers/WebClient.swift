// Requests to outside services: CAs, login providers and key sets. They follow HTTPS_PROXY and NO_PROXY, but no redirects.

import PikoBase
import PikoConfig
import PikoCrypto
import PikoHelperJobs
import PikoReactor
import PikoTransport
import PikoTunnels
import PikoWire

/// Sends one request at a time.
final class WebClient {
    private let roots: [UInt8]
    private let rootsKey: String
    private let bytesMax: Int
    private var context: TLSContext?
    /// The servers that only a direct connection has reached.
    private var direct: Set<String> = []
    /// Whether only HTTPS at a public address is allowed.
    var isPublicOnly = false

    /// `roots`: the CAs to trust, as PEM; empty for the system's. `rootsKey`: the setting that names them.
    init(roots: [UInt8] = [], rootsKey: String = "SSL_CERT_FILE", bytesMax: Int = 262_144) {
        self.roots = roots
        self.rootsKey = rootsKey
        self.bytesMax = bytesMax
    }

    func send(_ method: Method, _ url: FetchURL, fields: [String] = [], body: [UInt8]? = nil, within time: Duration) throws(RequestFailure)
        -> ClientResponse
    {
        let server = url.server
        let fields = ["User-Agent: piko/\(BuildInfo.version)"] + fields
        let request = ClientRequest(method, url.target, host: server.authority, fields: fields, body: body)
        let client = try BlockingClient(within: time, bytesMax: bytesMax)
        if isPublicOnly { return try client.send(request, over: try connectPublicly(client, to: server, within: time)) }
        guard server.isSecure else { return try client.send(request, to: server, tls: nil) }
        do throws(RequestFailure) {
            return try client.send(request, over: try connect(client, to: server, within: time))
        } catch {
            guard case .dial(.insecure(let reason)) = error,
                reason.split(separator: " ").contains(where: { $0 == "issuer" || $0 == "self-signed" })
            else { throw error }
            throw .local("\(reason); check \(rootsKey)")
        }
    }

    /// A direct connection is the second choice. NO_PROXY may lack an internal service.
    private func connect(_ client: BlockingClient, to server: ServerURL, within time: Duration) throws(RequestFailure) -> Channel {
        let tls = try trust()
        do throws(RequestFailure) {
            if !direct.contains(server.authority), let proxy = try proxy(for: server) {
                return try client.connect(to: server, tls: tls, through: proxy, within: time / 2)
            }
        } catch {
            guard let channel = try? client.connect(to: server, tls: tls) else { throw error }
            direct.insert(server.authority)
            return channel
        }
        return try client.connect(to: server, tls: tls)
    }

    /// Connects to the addresses that it has checked, because a second look-up could give others.
    private func connectPublicly(_ client: BlockingClient, to server: ServerURL, within time: Duration) throws(RequestFailure) -> Channel {
        var found: [SocketAddress]?
        let lookup = Resolver(client.loop).resolve(host: server.host, port: server.port) { found = (try? $0.get()) ?? [] }
        while found == nil, client.loop.now < client.deadline { client.loop.runTurn(until: client.deadline) }
        if found == nil { lookup.cancel() }
        var failure = RequestFailure.local("\(server.host) has no public HTTPS address")
        try trust()?.configuredName = server.host
        for address in (found ?? []).map(\.ip) where server.isSecure && address.isPublic {
            do throws(RequestFailure) {
                return try connect(client, to: ServerURL(host: address.description, port: server.port, isSecure: true), within: time)
            } catch {
                failure = error
            }
        }
        throw failure
    }

    private func proxy(for server: ServerURL) throws(RequestFailure) -> NamedProxy? {
        let invalid = RequestFailure.local(
            "HTTPS_PROXY is not valid; write it as http://USER:PASSWORD@HOST:PORT, or add \(server.host) to NO_PROXY")
        let found: NamedProxy?
        do throws(ConfigError) {
            found = try ProxyEnvironment(ProgramEnvironment.variables).proxy(for: server)
        } catch {
            throw invalid
        }
        // Servers have always passed a SOCKS proxy over, and an upgrade must not reroute their requests.
        if found?.proxy.kind == .socks5 { throw invalid }
        return found
    }

    private func trust() throws(RequestFailure) -> TLSContext? {
        do throws(TLSError) {
            if context == nil { context = try TLSClientMaterial(trust: roots.isEmpty ? .system : .authorities(roots)).context() }
            return context
        } catch {
            throw .local("\(rootsKey): \(error.description)")
        }
    }
}
