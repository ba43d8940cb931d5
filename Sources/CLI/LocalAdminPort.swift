// Finds the admin port of the server on this machine, for a command that names no server.

internal import PikoConfig
internal import PikoHelpers
internal import PikoJSON
internal import PikoServerSettings
internal import PikoTransport
internal import PikoTunnels
internal import PikoWire

enum LocalAdminPort {
    /// The URL to ask. The default port comes first, because it may be an SSH tunnel to another server. A token may be that server's, so
    /// a command with a token looks nowhere else.
    static func url(_ config: StatusConfig, _ invocation: Invocation) -> ServerURL {
        guard namesNoServer(config, invocation), !mayListen(config.url) else { return config.url }
        return localServer()?.url ?? config.url
    }

    /// The local server's control socket, if the URL is that server's and a guard keeps this command out.
    static func socketIfRefused(_ config: StatusConfig, _ invocation: Invocation) -> String? {
        guard namesNoServer(config, invocation), let local = localServer(), local.url.port == config.url.port else { return nil }
        guard [config.url.host, "127.0.0.1", "::1"].contains(local.url.host) else { return nil }
        let path = "/status/node"
        if (try? Questioner(within: .seconds(2)).get(path, from: config.url, secure: nil))?.status == 200 { return nil }
        return local.socket
    }

    private static func namesNoServer(_ config: StatusConfig, _ invocation: Invocation) -> Bool {
        invocation.configPath == nil && config.token.isEmpty && !invocation.flags.contains { $0.name == "server.url" }
    }

    private static func localServer() -> (url: ServerURL, socket: String)? {
        let server = (try? ControlCommand.target(of: Invocation(command: .manage, flags: []))) ?? ServerConfig()
        guard let info = ControlCommand.info(server),
            let address = info.answer.items("listeners").first(where: { $0.text("name") == "admin" })?.text("address"),
            var url = try? ServerURL(settingText: "http://" + address)
        else { return nil }
        if ["0.0.0.0", "::"].contains(url.host) { url.host = "localhost" }
        return (url, info.path)
    }

    private static func mayListen(_ url: ServerURL) -> Bool {
        do throws(RequestFailure) {
            let request = ClientRequest(.get, "/health", host: url.authority, fields: [])
            _ = try BlockingClient(within: .seconds(2), bytesMax: 65_536).send(request, to: url, tls: nil)
        } catch {
            if case .dial(.failed) = error { return false }
        }
        return true
    }
}
