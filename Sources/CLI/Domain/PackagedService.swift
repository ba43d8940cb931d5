// The Debian package's service: gives it a new configuration, and undoes that if it does not start.

internal import Glibc
internal import PikoConfig
internal import PikoCrypto
internal import PikoHelpers
internal import PikoJSON
internal import PikoNodeState
internal import PikoReactor
internal import PikoServerSettings
internal import PikoTelemetry

/// Configures and restarts `piko-server.service`.
struct PackagedService {
    private let group: UInt32

    private static let unit = "piko-server.service"
    private static let configPath = "/etc/piko/server.yaml"
    /// The last configuration that ran, until the service has started with a new one. It outlasts a command that is killed.
    private static let fallbackPath = configPath + ".previous"
    private static let dropInFolder = "/etc/systemd/system/\(unit).d"
    private static let dropInPath = dropInFolder + "/domain.conf"
    private static let dropIn = """
        # Written by piko server setup: lets the server listen on ports 80 and 443.
        [Service]
        CapabilityBoundingSet=CAP_NET_BIND_SERVICE
        AmbientCapabilities=CAP_NET_BIND_SERVICE
        PrivateUsers=no

        """

    /// Whether root runs the package's program under systemd.
    static var isThisProgram: Bool {
        ProgramEnvironment.userIdentifier == 0 && ProgramEnvironment.executablePath == "/usr/lib/piko/piko"
            && FileContents.isDirectory("/run/systemd/system")
    }

    /// Whether the service runs with the package's settings.
    static var runsUntouched: Bool { installedConfig().map(isUntouched) == true && isActive }

    /// Whether the service is active, and has the files that a setup or a join with these flags writes.
    static func hasFiles(of invocation: Invocation) -> Bool {
        var joined = invocation
        joined.flags.insert(FlagValue(name: "server.state-dir", value: DomainDefaults.systemStateFolder), at: 0)
        guard let installed = try? FileContents.readFile(configPath, bytesMax: ConfigFile.bytesMax) else { return false }
        return [invocation, joined].map(file).contains(installed) && !FileAccess.isMissing(dropInPath) && isActive
    }

    /// Whether the service has started with those files. Throws if it hangs.
    static func runs(_ invocation: Invocation) throws(CommandFailure) -> Bool {
        guard hasFiles(of: invocation) else { return false }
        return try hasStartedWithFile() != false
    }

    /// Asks the running server whether it started after the file was written. Nil if no server can tell.
    private static func hasStartedWithFile() throws(CommandFailure) -> Bool? {
        let question = [JSONMember("path", .string("node"))]
        guard let answer = try ControlCommand.answerIfServed("report", question, at: ControlSocketPath.system),
            let started = JSONValue(document: Array(answer.text("text").utf8))?["started"]?.string,
            let written = FileStamp(of: configPath)?.modified
        else { return nil }
        let (nanoseconds, overflows) = written.multipliedReportingOverflow(by: 1_000_000)
        // These times have a fixed width, so they sort as text.
        return !overflows && Timestamp.text(unixNanoseconds: nanoseconds) <= started
    }

    static var installedDomain: String? {
        guard let bytes = try? FileContents.readFile(configPath, bytesMax: ConfigFile.bytesMax) else { return nil }
        return try? SettingValues(ConfigFile(name: configPath, bytes: bytes))["server.domain"]
    }

    private static var isActive: Bool { Subprocess.run(["systemctl", "is-active", "--quiet", unit]).succeeded }

    private static func file(for invocation: Invocation) -> [UInt8] {
        let body = Array(SetupFile.text(invocation, folder: ProgramEnvironment.workingDirectory ?? ".").utf8)
        return checksumLine(body) + body
    }

    static func installedConfig() -> ServerConfig? {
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

    /// Throws unless this user may replace the service's configuration.
    init() throws(CommandFailure) {
        guard FileContents.isDirectory("/run/systemd/system"), !FileAccess.isMissing(Self.configPath),
            let group = FileAccess.group(ofUser: "piko")
        else { throw CommandFailure("piko: setup needs systemd and the package piko-server; without them, run piko server --domain NAME") }
        guard ProgramEnvironment.userIdentifier == 0 else { throw CommandFailure("piko: setup changes a system service; run it as root") }
        guard Self.installedConfig().map(Self.isUntouched) == true || Self.isOwnFile else {
            throw CommandFailure(
                """
                piko: \(Self.configPath) has your own settings, which setup would drop. Write your flags into it as keys, such as \
                server.domain, and restart \(Self.unit). docs/debian.md shows how to permit ports 80 and 443.
                """)
        }
        self.group = group
    }

    /// Runs a change of the service to its end, even after Ctrl-C or the loss of the terminal. systemctl inherits that.
    func uninterrupted(_ change: () throws(CommandFailure) -> String) throws(CommandFailure) -> String {
        // An earlier command was killed, but the service has started with its file since.
        if !FileAccess.isMissing(Self.fallbackPath), (try? Self.hasStartedWithFile()) == true { finish() }
        let handlers = [SIGINT, SIGHUP, SIGPIPE].map { ($0, signal($0, SIG_IGN)) }
        defer { for (number, handler) in handlers { signal(number, handler) } }
        Output.complain("Waiting for \(Self.unit) to finish its open connections and restart. Ctrl-C is ignored until then.\n")
        return try change()
    }

    /// Makes the invocation's flags the service's file, and says so. `failed` runs before the previous configuration starts again.
    func configure(_ invocation: Invocation, failed: () -> Void = {}) throws(CommandFailure) -> String {
        let hadDropIn = !FileAccess.isMissing(Self.dropInPath)
        do throws(SystemError) {
            if FileAccess.isMissing(Self.fallbackPath) {
                let current = try FileContents.readFile(Self.configPath, bytesMax: ConfigFile.bytesMax)
                try write(current, to: Self.fallbackPath, mode: 0o640, group: group)
            }
            if !FileContents.isDirectory(Self.dropInFolder) {
                try FileAccess.makeFolders(Self.dropInFolder)
                try FileAccess.share(Self.dropInFolder, mode: 0o755)
            }
            if !hadDropIn { try write(Array(Self.dropIn.utf8), to: Self.dropInPath, mode: 0o644, group: nil) }
            try write(Self.file(for: invocation), to: Self.configPath, mode: 0o640, group: group)
        } catch {
            throw CommandFailure("piko: cannot configure \(Self.unit): \(error)")
        }
        guard restart() else {
            stop()
            failed()
            throw undo(removesDropIn: !hadDropIn)
        }
        return "Wrote \(Self.configPath) and restarted \(Self.unit). The previous file is \(finish() ?? Self.fallbackPath).\n"
    }

    /// Completes a change with which the service has started. Returns the new name of the previous file, if a change was open.
    @discardableResult
    func finish() -> String? {
        if FileAccess.isMissing(Self.fallbackPath) { return nil }
        _ = Subprocess.run(["systemctl", "enable", Self.unit])
        let backup = (1...).lazy.map { "\(Self.configPath).\($0).old" }.first(where: FileAccess.isMissing) ?? Self.configPath + ".old"
        FileContents.move(Self.fallbackPath, to: backup)
        return backup
    }

    func stop() { _ = Subprocess.run(["systemctl", "stop", Self.unit]) }

    private func write(_ bytes: [UInt8], to path: String, mode: UInt32, group: UInt32?) throws(SystemError) {
        try FileContents.replace(path, with: bytes)
        try FileAccess.share(path, mode: mode, group: group)
    }

    func restart() -> Bool {
        Subprocess.run(["systemctl", "daemon-reload"]).succeeded && Subprocess.run(["systemctl", "restart", Self.unit]).succeeded
    }

    private func undo(removesDropIn: Bool) -> CommandFailure {
        let log = Subprocess.run(["journalctl", "--unit", Self.unit, "--lines", "8", "--output", "cat", "--no-pager"]).output
        FileContents.move(Self.fallbackPath, to: Self.configPath)
        if removesDropIn { FileContents.remove(Self.dropInPath) }
        let outcome = restart() ? "It runs with its previous configuration again." : "Its previous configuration is back."
        return CommandFailure("piko: \(Self.unit) did not start. \(outcome) The end of its log:\n\(log.dropLast())")
    }
}
