// `piko server setup`: turns the Debian package's service into a public server, and undoes that if the service does not start.

internal import PikoConfig
internal import PikoCrypto
internal import PikoHelpers
internal import PikoReactor
internal import PikoServerSettings

/// Configures and restarts `piko-server.service`.
enum SetupCommand {
    private static let unit = "piko-server.service"
    private static let configPath = "/etc/piko/server.yaml"
    private static let dropInFolder = "/etc/systemd/system/\(unit).d"
    private static let dropInPath = dropInFolder + "/domain.conf"
    private static let dropIn = """
        # Written by piko server setup: lets the server listen on ports 80 and 443.
        [Service]
        CapabilityBoundingSet=CAP_NET_BIND_SERVICE
        AmbientCapabilities=CAP_NET_BIND_SERVICE
        PrivateUsers=no

        """

    /// Whether `piko server --domain` means the packaged service. That service runs from the installation on and holds the ports
    /// that a second server would need. Once someone has configured it, only `piko server setup` changes it.
    static func isMeant(by invocation: Invocation) -> Bool {
        let flags = Set(invocation.flags.map(\.name))
        guard flags.contains("domain"), flags.isDisjoint(with: ["config.path", "admin.bind-addr", "server.control-socket"]),
            ProgramEnvironment.userIdentifier == 0, ProgramEnvironment.executablePath == "/usr/lib/piko/piko",
            let config = installedConfig(), isUntouched(config)
        else { return false }
        return Subprocess.run(["systemctl", "is-active", "--quiet", unit]).succeeded
    }

    private static func installedConfig() -> ServerConfig? {
        guard let bytes = try? FileContents.readFile(configPath, bytesMax: ConfigFile.bytesMax) else { return nil }
        return try? ServerConfig(Invocation(command: .serverRun), file: ConfigFile(name: configPath, bytes: bytes), environment: [:])
    }

    /// Whether the settings are those of the package: the defaults, on loopback.
    private static func isUntouched(_ config: ServerConfig) -> Bool {
        var packaged = ServerConfig()
        (packaged.proxy.bindAddress.host, packaged.upstream.bindAddress.host) = ("127.0.0.1", "127.0.0.1")
        (packaged.admin.bindAddress.host, packaged.cluster.gossip.bindAddress.host) = ("127.0.0.1", "127.0.0.1")
        return config == packaged
    }

    /// Whether an earlier setup wrote the file, and nobody has edited it since.
    private static var isOwnFile: Bool {
        guard let bytes = try? FileContents.readFile(configPath, bytesMax: ConfigFile.bytesMax), let end = bytes.firstIndex(of: 0x0a)
        else { return false }
        return bytes[...end].elementsEqual(checksumLine(Array(bytes[(end + 1)...])))
    }

    private static func checksumLine(_ body: [UInt8]) -> [UInt8] {
        let code = MessageAuthentication(key: Array(unit.utf8)).code(for: body.span).prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        return Array("# Checksum \(String(code, radix: 16)). Once you edit this file, setup no longer replaces it.\n".utf8)
    }

    static func run(_ invocation: Invocation) throws(CommandFailure) -> String {
        guard FileContents.isDirectory("/run/systemd/system"), !FileAccess.isMissing(configPath),
            let group = FileAccess.group(ofUser: "piko")
        else { throw CommandFailure("piko: setup needs systemd and the package piko-server; without them, run piko server --domain NAME") }
        guard ProgramEnvironment.userIdentifier == 0 else { throw CommandFailure("piko: setup changes a system service; run it as root") }
        guard installedConfig().map(isUntouched) == true || isOwnFile else {
            throw CommandFailure(
                """
                piko: \(configPath) has your own settings, which setup would drop. Edit server.domain in it, and restart \(unit). \
                docs/debian.md shows how to permit ports 80 and 443.
                """)
        }
        let config = try ConfigurationFile.load(ServerConfig.self, invocation, environment: [:])
        try ServerCheck.checkFiles(config)
        let body = Array(SetupFile.text(invocation, folder: ProgramEnvironment.workingDirectory ?? ".").utf8)
        let backup = (1...).lazy.map { "\(configPath).\($0).old" }.first(where: FileAccess.isMissing) ?? configPath + ".old"
        let hadDropIn = !FileAccess.isMissing(dropInPath)
        do throws(SystemError) {
            try write(try FileContents.readFile(configPath, bytesMax: ConfigFile.bytesMax), to: backup, mode: 0o640, group: group)
            if !FileContents.isDirectory(dropInFolder) {
                try FileAccess.makeFolders(dropInFolder)
                try FileAccess.share(dropInFolder, mode: 0o755)
            }
            if !hadDropIn { try write(Array(dropIn.utf8), to: dropInPath, mode: 0o644, group: nil) }
            try write(checksumLine(body) + body, to: configPath, mode: 0o640, group: group)
        } catch {
            throw CommandFailure("piko: cannot configure \(unit): \(error)")
        }
        guard restart() else { throw undo(backup: backup, removesDropIn: !hadDropIn) }
        _ = Subprocess.run(["systemctl", "enable", unit])
        _ = Output.print("Wrote \(configPath) and restarted \(unit). The previous file is \(backup).\n")
        var service = config
        service.server.controlSocket = ControlSocketPath.system
        let (domain, missing) = (config.server.domain, DomainReadiness.wait(for: service))
        if missing.isEmpty { return "\(domain) has its DNS records and a certificate. Invite a user:\n  piko server invite NAME\n" }
        return """
            Users can't reach the server yet:
              \(missing.joined(separator: "\n  "))
            Point \(domain) and *.\(domain) at this machine, and open ports 80 and 443. Then check again, and invite a user:
              piko server certificates --retry
              piko server diagnose
              piko server invite NAME

            """
    }

    private static func write(_ bytes: [UInt8], to path: String, mode: UInt32, group: UInt32?) throws(SystemError) {
        try FileContents.replace(path, with: bytes)
        try FileAccess.share(path, mode: mode, group: group)
    }

    private static func restart() -> Bool {
        Subprocess.run(["systemctl", "daemon-reload"]).succeeded && Subprocess.run(["systemctl", "restart", unit]).succeeded
    }

    private static func undo(backup: String, removesDropIn: Bool) -> CommandFailure {
        let log = Subprocess.run(["journalctl", "--unit", unit, "--lines", "8", "--output", "cat", "--no-pager"]).output
        FileContents.move(backup, to: configPath)
        if removesDropIn { FileContents.remove(dropInPath) }
        let outcome = restart() ? "It runs with its previous configuration again." : "Its previous configuration is back."
        return CommandFailure("piko: \(unit) did not start. \(outcome) The end of its log:\n\(log.dropLast())")
    }
}
