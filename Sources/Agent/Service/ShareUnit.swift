// Turns a sharing command into a systemd unit, which everyone can read, and an environment file, which only root can read. Pure.

internal import PikoConfig
internal import PikoText

/// The texts that `piko service install` writes.
struct ShareUnit {
    static let heading = "# Written by piko service install."
    /// Holds the secret flags, percent-encoded and with commas between them.
    static let secretsVariable = "PIKO_SECRET_FLAGS"
    /// The command that adds them.
    static let wrapper = ["service", "run"]
    /// Tells a user who can't read the environment file which variables choose the share's login. systemd ignores the key.
    static let loginKey = "X-PikoLogin"

    private static let reloadKey = "ExecReload="
    private static let stopKey = "ExecStop="

    /// Whether two units run the same share. A stored unit may have other commands for a reload and a stop, or none.
    static func isSameShare(_ one: String, _ other: String) -> Bool {
        func lines(_ text: String) -> [Substring] {
            text.split(separator: "\n").filter { !$0.hasPrefix(reloadKey) && !$0.hasPrefix(stopKey) }
        }
        return lines(one) == lines(other)
    }

    /// The variables that change where the agent finds its login and its server.
    private static let keptVariables = [
        LoginVariable.name, "XDG_CONFIG_HOME", "XDG_STATE_HOME", "SSL_CERT_FILE", "SSL_CERT_DIR",
        "HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "NO_PROXY", "no_proxy",
    ]

    let user: String
    /// Without the secret flags.
    private var command: Invocation
    private let secrets: [FlagValue]
    private let environment: [String: String]

    /// `environment`: that of `piko service install`.
    init(_ given: Invocation, environment: [String: String]) throws(ProgramError) {
        guard !given.expandsEnvironment else {
            throw ProgramError("--config.expand-env: a service lacks your shell's variables; write their values into the file", status: 2)
        }
        let secretFlags = ServiceCommands.secretFlags
        secrets = given.flags.filter { secretFlags.contains($0.name) }
        command = given
        command.flags.removeAll { secretFlags.contains($0.name) }
        self.environment = environment
        user = try Self.caller(environment)
    }

    private static func caller(_ environment: [String: String]) throws(ProgramError) -> String {
        let names = ServiceCommands.callerVariables.compactMap { environment[$0] }
        if names.isEmpty { return "root" }
        guard let name = names.first(where: InstalledShare.isValidName) else {
            throw ProgramError("systemd cannot run a service as \"\(TerminalText.safe(names[0]))\"; run this command with sudo")
        }
        return name
    }

    /// The endpoint, or else the command and what it shares, such as http-3000.
    var defaultName: String {
        var name = command.arguments.first ?? command.configPath ?? ""
        if command.arguments.count < 2 {
            let verb = command.command == .agentStart ? "agent" : command.path.last ?? ""
            name = "\(verb)-\(name.split(separator: "/").last ?? "")"
        }
        let words = name.utf8.split { !ASCII.isAlphanumeric($0, or: "._") }
        let joined: String = words.map { String(decoding: $0, as: UTF8.self) }.joined(separator: "-")
        return String(joined.prefix(InstalledShare.nameBytesMax))
    }

    /// A share without relative paths must still start when the folder of its installation is gone.
    private var mayUseRelativePaths: Bool {
        guard command.configPath == nil, let service = command.arguments.last else { return true }
        let placeholders = ["FILE", "FOLDER"]
        let pathFlags = LoginCommands.all.flatMap(\.flags).filter { placeholders.contains($0.placeholder) }.map(\.name)
        var paths = command.flags.filter { pathFlags.contains($0.name) }.map(\.value)
        if service.hasPrefix("unix:") {
            paths.append(String(service.dropFirst("unix:".count)))
        } else if (try? ServiceAddress(settingText: service)) == nil {
            paths.append(service)
        }
        return paths.contains { !$0.hasPrefix("/") }
    }

    /// `folder`: where relative paths begin.
    func text(for share: InstalledShare, program: String, folder: String?) throws(ProgramError) -> String {
        guard let folder = mayUseRelativePaths ? folder : "", folder.utf8.allSatisfy({ $0 >= 0x20 }) else {
            throw ProgramError("a service cannot run in the current folder; change to another one")
        }
        // A version without `service run` then refuses to start. It must not share the service without its password.
        let wrapper = secrets.isEmpty ? [] : Self.wrapper
        let words: [String] = wrapper + command.path.dropFirst() + command.words
        // The colon keeps systemd from expanding variables.
        let start = ([":" + program] + words).map(Self.word).joined(separator: " ")
        return """
            \(Self.heading)
            [Unit]
            Description=Piko share \(share.name)
            Wants=network-online.target
            After=network-online.target nss-user-lookup.target
            StartLimitIntervalSec=0

            [Service]
            Type=notify
            User=\(user)
            WorkingDirectory=\(Self.escaping("%", in: folder, with: "%"))/
            ExecStart=\(start)
            \(Self.reloadKey)\(Self.word(program)) agent reload ${MAINPID}
            \(Self.stopKey)\(Self.word("-" + program)) agent stop ${MAINPID}
            EnvironmentFile=\(share.environmentFile)
            \(Self.loginKey)=\(loginVariables.map(Self.word).joined(separator: " "))
            Environment=\(ShareReport.fileVariable)=\(share.reportFile)
            # A restart refuses visitors while it waits for open streams. Raise this if long requests must finish.
            Environment=\(AgentConfig.graceDefaultVariable)=5s
            RuntimeDirectory=\(share.identifier)
            RuntimeDirectoryMode=0700
            SyslogIdentifier=\(share.identifier)
            Restart=on-failure
            RestartSec=5s
            TimeoutStartSec=60s
            NoNewPrivileges=yes

            [Install]
            WantedBy=multi-user.target

            """
    }

    private var loginVariables: [String] {
        var variables: [String] = []
        if LoginVariable.text(in: environment) != nil { variables.append("\(LoginVariable.name)=hidden") }
        if let folder = environment["XDG_CONFIG_HOME"] { variables.append("XDG_CONFIG_HOME=\(folder)") }
        return variables
    }

    var environmentText: String {
        var variables = Self.keptVariables.compactMap { name in environment[name].map { (name, $0) } }
        let flags = secrets.map { "\($0.name)=\(PercentText.encode($0.value))" }
        variables.append((Self.secretsVariable, flags.joined(separator: ",")))
        return variables.map { "\($0)=\"\(Self.escaping("\"\\`$", in: $1, with: "\\"))\"\n" }.joined()
    }

    /// Reads the secret flags back. Nil if they are missing or damaged.
    static func secrets(in environment: [String: String]) -> [FlagValue]? {
        let secretFlags = ServiceCommands.secretFlags
        var flags: [FlagValue] = []
        for item in (environment[secretsVariable] ?? "").pieces(between: ",") {
            let parts = item.pieces(between: "=").map { String($0) }
            guard parts.count == 2, secretFlags.contains(parts[0]), let value = PercentText.decode(parts[1]) else { return nil }
            flags.append(FlagValue(name: parts[0], value: value))
        }
        return flags.isEmpty ? nil : flags
    }

    /// One word of a command line in systemd's syntax.
    private static func word(_ text: String) -> String {
        if !text.isEmpty, text.utf8.allSatisfy({ ASCII.isAlphanumeric($0, or: "-_./:=,@") }) { return text }
        let escaped = escaping("%", in: escaping("\"\\", in: text, with: "\\"), with: "%")
        let pieces = escaped.utf8.map { (0x20..<0x7f).contains($0) ? String(UnicodeScalar($0)) : "\\x" + Hex.encode([$0]) }
        return "\"\(pieces.joined())\""
    }

    private static func escaping(_ special: String, in text: String, with mark: String) -> String {
        text.unicodeScalars.map { special.unicodeScalars.contains($0) ? mark + String($0) : String($0) }.joined()
    }
}
