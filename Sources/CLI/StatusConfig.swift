// The configuration of the commands that ask a server's admin port.

import PikoConfig
import PikoReactor
import PikoServerSettings

/// How an answer is printed.
enum OutputFormat: String, Sendable, SettingWord {
    case yaml
    case json
    case table
    case csv
    /// YAML as the original Piko prints it: lists of nodes stand below `nodes:`.
    case original
}

/// Which server is asked, about what, and how the answer is printed.
struct StatusConfig: Configuration {
    var url = ServerURL(host: "localhost", port: 8002)
    /// For a server with an https URL.
    var tls = ClientTLS()
    /// Sent to a server that asks for tokens; empty: none.
    var token = ""
    /// Asked in place of the URL.
    var controlSocket: String?
    /// Whether the command names no server, and uses no control socket.
    var isDefaultPort = false
    /// The node that answers; empty: the one that is asked.
    var forward = ""
    var output = OutputFormat.yaml
    private(set) var isOutputChosen = false
    /// How often the question is asked again; zero: once.
    var watch = Duration.zero
    /// Of `cluster nodes`: only nodes of this status; empty: all.
    var status = ""

    init() {}

    /// Read anew each time, because the window may be resized during `--watch`.
    var listingColumns: Int? { isOutputChosen ? nil : ControllingTerminal.outputColumns }

    private var socketText: String {
        get { controlSocket ?? "" }
        set { controlSocket = newValue.isEmpty ? nil : newValue }
    }

    /// What all of the commands take.
    static let common: [Setting<StatusConfig>] =
        [
            Setting(
                "server.url", \.url,
                "A node's admin port or admin.host. Without this flag and without a token, Piko prefers this machine's control socket."),
            Setting(
                "server.token", \.token, check: StatusConfig.token,
                "The token for the admin port. Defaults to $PIKO_TOKEN. With --server.url, $PIKO_ADMIN_KEY comes first."),
            Setting(
                "forward", \.forward, check: ClusterRule.nodeID,
                "Forward the request to the node with this name."),
            Setting(
                "output", \.output,
                "The output format. A terminal gets a table by default. original is the original Piko's YAML, which lists nodes under \"nodes:\"."
            ),
            Setting(
                "watch", \.watch, check: { $0 == .zero || $0 >= .milliseconds(100) ? nil : "is below 100ms" },
                "Repeat at this interval until interrupted, and add rates per second. 0 runs once."),
        ] + Setting.group("server.tls", \.tls, ClientTLS.settings)

    /// What `cluster nodes` takes as well.
    static let ofNodes: [Setting<StatusConfig>] = [
        Setting(
            "status", \.status, placeholder: "active|draining|unreachable|left",
            check: {
                ["", "active", "draining", "unreachable", "left"].contains($0)
                    ? nil : "is not a node's status (active, draining, unreachable or left)"
            },
            "Show only nodes with this status: active, draining, unreachable or left.")
    ]

    /// What `piko server status`, `usage` and `piko fleet` take.
    static let ofStatus: [Setting<StatusConfig>] =
        common + [
            Setting("server.control_socket", \.socketText, placeholder: "PATH", "Ask this control socket instead of the admin port.")
        ]

    static let schema = Schema<StatusConfig>(ofStatus + ofNodes)

    /// The flags of a command.
    static func flags(_ settings: [Setting<StatusConfig>]) -> [FlagSpec] {
        let defaults = StatusConfig()
        return settings.map { FlagSpec(SettingKey($0, default: $0.texts(defaults))) }
    }

    @Sendable private static func token(_ text: String) -> String? {
        text.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f } ? nil : "contains a character that is not allowed in a token"
    }

    mutating func deriveDefaults(_ given: GivenSettings) throws(ConfigError) { isOutputChosen = given.has("output") }

    func validate() throws(ConfigError) { try tls.validate("server.tls") }
}
