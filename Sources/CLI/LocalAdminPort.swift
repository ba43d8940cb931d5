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
        guard invocation.configPath == nil, config.token.isEmpty, !invocation.flags.contains(where: { $0.name == "server.url" }),
            !mayListen(config.url), let listeners = ControlCommand.info(ServerConfig())?.answer["listeners"]?.array,
            let address = listeners.first(where: { $0.text("name") == "admin" })?.text("address"),
            var url = try? ServerURL(settingText: "http://" + address)
        else { return config.url }
        if ["0.0.0.0", "::"].contains(url.host) { url.host = "localhost" }
        return url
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
