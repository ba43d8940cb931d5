// Requests to outside services: CAs, login providers and key sets. They follow HTTPS_PROXY and NO_PROXY, but no redirects.

import PikoBase
import PikoConfig
import PikoCrypto
import PikoReactor
import PikoTunnels
import PikoWire

/// Sends one request at a time.
final class WebClient {
    private let roots: [UInt8]
    private let rootsKey: String
    private let bytesMax: Int
    private var context: TLSContext?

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
        guard server.isSecure else { return try client.send(request, to: server, tls: nil) }
        do throws(RequestFailure) {
            return try client.send(request, to: server, tls: try trust(), through: try proxy(for: server))
        } catch {
            guard case .dial(.insecure(let reason)) = error,
                reason.split(separator: " ").contains(where: { $0 == "issuer" || $0 == "self-signed" })
            else { throw error }
            throw .local("\(reason); check \(rootsKey)")
        }
    }

    private func proxy(for server: ServerURL) throws(RequestFailure) -> NamedProxy? {
        do throws(ConfigError) {
            return try ProxyEnvironment(ProgramEnvironment.variables).proxy(for: server)
        } catch {
            throw .local("HTTPS_PROXY is not valid; write it as http://USER:PASSWORD@HOST:PORT, or add \(server.host) to NO_PROXY")
        }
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
