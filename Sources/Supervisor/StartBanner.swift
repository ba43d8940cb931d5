// The three lines that end a server's start at a terminal: what it serves, the web UI, and the next command.

import PikoBase
import PikoConfig
import PikoReactor
import PikoServerSettings
import PikoText

enum StartBanner {
    /// It goes through the log's queue, so it follows the lines before it and never blocks.
    static func show(_ config: ServerConfig, _ ports: ListenerTable) {
        guard ProgramEnvironment.isTerminal(2) else { return }
        func url(_ kind: ListenerKind, _ tls: PortTLS) -> String {
            guard let address = ports.addresses(kind).first else { return "no address" }
            let host = address.isUnspecified ? "localhost" : address.host
            return ServerURL(host: host, port: address.port, isSecure: tls.isEnabled).settingText
        }
        let served = config.proxy.publicURL.isEmpty ? url(.proxy, config.proxy.tls) : config.proxy.publicURL.replacing("*", with: "NAME")
        let admin = url(.admin, config.admin.tls)
        let lines = [
            "",
            "Serving  \(served)",
            "Web UI   \(admin)/ui/ (for a link with a key: piko server ui)",
            "Next     \(nextCommand(config, agentURL: url(.upstream, config.upstreamTLS)))",
        ]
        let bytes = Array(lines.map { VisibleText.escaping($0) + "\n" }.joined().utf8)
        _ = StandardErrorSink.shared.write(bytes.span)
    }

    private static func nextCommand(_ config: ServerConfig, agentURL: String) -> String {
        if config.server.domain.isEmpty {
            let needsToken = config.upstream.auth.isEnabled
            return "piko http 3000 --connect.url \(ShellText.word(agentURL))" + (needsToken ? " --connect.token-file FILE" : "")
        }
        let socket = config.server.controlSocket
        return "piko users invite NAME" + (socket.isEmpty ? "" : " --server.control-socket \(ShellText.word(socket))")
    }
}
