// The settings under `server`: the node's processes and files.

public import PikoConfig

/// The node's own processes.
public struct ProcessConfig: Equatable, Sendable {
    /// How many workers; zero means one for each processor that the process may use.
    public var workers = 0
    /// The control socket's path; empty means the first of `ControlSocketPath.candidates` that can be used.
    public var controlSocket = ""
    public var ioBackend = IOBackend.auto
    /// Who the workers are, `USER` or `USER:GROUP`; empty means `defaultUsers` when the server is root, else who it is.
    public var user = ""
    /// Whether workers are held to the system calls that they need.
    public var isFiltered = true
    /// A folder for what must survive a restart. Empty: nothing is kept.
    public var stateFolder = ""
    /// The list of revoked tokens; empty: there is none.
    public var revokedTokensFile = ""
    /// Selects the defaults of a public server (`DomainDefaults`). Empty: none.
    public var domain = ""

    public init() {}

    /// `server.state_dir`, or else the first folder that systemd gives the unit. Empty: nothing is stored.
    public func stateFolder(environment: [String: String]) -> String {
        stateFolder.isEmpty ? String(environment["STATE_DIRECTORY"]?.split(separator: ":").first ?? "") : stateFolder
    }

    static let settings: [Setting<ProcessConfig>] = [
        Setting(
            "domain", \.domain, flag: "domain", placeholder: "NAME", check: ServerDomain.rule, isGuard: true,
            """
            Run a public server for NAME and *.NAME. This changes other defaults: HTTPS on port 443 for visitors and agents, and tunnels \
            only for invited users. piko server check shows the result (docs/guides/team.md).
            """),
        Setting(
            "workers", \.workers, check: Rule.within(0...1024),
            "The number of worker processes. 0 means one per CPU."),
        Setting(
            "control_socket", \.controlSocket, placeholder: "PATH", traits: [.localPath, .needsRestart], check: Rule.socketPath,
            """
            The Unix socket for commands such as piko server info. Defaults to $XDG_RUNTIME_DIR/piko/server.sock if that variable is \
            set. Otherwise /run/piko/server.sock, or /tmp/piko-UID/server.sock if /run is not writable.
            """),
        Setting("io_backend", \.ioBackend, flag: "io-backend", IOBackend.help),
        Setting(
            "user", \.user, check: Rule.account,
            """
            Run workers as this USER or USER:GROUP (names or numbers) if the server runs as root. Defaults to the user piko if it \
            exists, otherwise nobody. With root, workers stay root but drop all capabilities. See docs/security.md.
            """),
        Setting(
            "seccomp", \.isFiltered,
            "Restrict workers to the system calls they need. Other calls fail, and dangerous ones kill the worker. See docs/security.md."),
        Setting(
            "state_dir", \.stateFolder, placeholder: "FOLDER", traits: .localPath,
            """
            A folder for what must survive a restart: keys, certificates, users and their invites, tenants, revocations, shared \
            settings, claims, devices and usage totals. Defaults to $STATE_DIRECTORY, which systemd sets for units with \
            StateDirectory=. Otherwise, a server with a domain uses $XDG_STATE_HOME/piko or ~/.local/state/piko. If HOME is /root or \
            unset, /var/lib/piko replaces the latter.
            """),
        Setting(
            "revoked_tokens_file", \.revokedTokensFile, placeholder: "FILE", traits: .localPath,
            """
            A YAML file that lists revoked tokens by jti or sub (docs/tokens.md). Changes take effect within two seconds, without a \
            reload, and close connections that use these tokens.
            """
        ).restriction,
    ]
}
