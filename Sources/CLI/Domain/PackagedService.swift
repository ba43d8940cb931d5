// The Debian package's service: gives it a new configuration, and undoes that if it does not start.

internal import PikoConfig
internal import PikoCrypto
internal import PikoHelpers
internal import PikoReactor
internal import PikoServerSettings

/// Configures and restarts `piko-server.service`.
struct PackagedService {
    private let group: UInt32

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

    /// Whether root runs the package's program under systemd.
    static var isThisProgram: Bool {
        ProgramEnvironment.userIdentifier == 0 && ProgramEnvironment.executablePath == "/usr/lib/piko/piko"
            && FileContents.isDirectory("/run/systemd/system")
    }

    /// Whether the service runs with the package's settings.
    static var runsUntouched: Bool { installedConfig().map(isUntouched) == true && isActive }

    /// Whether the service runs as a setup with these flags has left it.
    static func runs(_ invocation: Invocation) -> Bool {
        let installed = try? FileContents.readFile(configPath, bytesMax: ConfigFile.bytesMax)
        return installed == file(for: invocation) && !FileAccess.isMissing(dropInPath) && isActive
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

    /// Makes the invocation's flags the service's file, and says so. `failed` runs before the previous configuration starts again.
    func configure(_ invocation: Invocation, failed: () -> Void = {}) throws(CommandFailure) -> String {
        let backup = (1...).lazy.map { "\(Self.configPath).\($0).old" }.first(where: FileAccess.isMissing) ?? Self.configPath + ".old"
        let hadDropIn = !FileAccess.isMissing(Self.dropInPath)
        do throws(SystemError) {
            try write(try FileContents.readFile(Self.configPath, bytesMax: ConfigFile.bytesMax), to: backup, mode: 0o640, group: group)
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
            throw undo(backup: backup, removesDropIn: !hadDropIn)
        }
        _ = Subprocess.run(["systemctl", "enable", Self.unit])
        return "Wrote \(Self.configPath) and restarted \(Self.unit). The previous file is \(backup).\n"
    }

    func stop() { _ = Subprocess.run(["systemctl", "stop", Self.unit]) }

    private func write(_ bytes: [UInt8], to path: String, mode: UInt32, group: UInt32?) throws(SystemError) {
        try FileContents.replace(path, with: bytes)
        try FileAccess.share(path, mode: mode, group: group)
    }

    func restart() -> Bool {
        Subprocess.run(["systemctl", "daemon-reload"]).succeeded && Subprocess.run(["systemctl", "restart", Self.unit]).succeeded
    }

    private func undo(backup: String, removesDropIn: Bool) -> CommandFailure {
        let log = Subprocess.run(["journalctl", "--unit", Self.unit, "--lines", "8", "--output", "cat", "--no-pager"]).output
        FileContents.move(backup, to: Self.configPath)
        if removesDropIn { FileContents.remove(Self.dropInPath) }
        let outcome = restart() ? "It runs with its previous configuration again." : "Its previous configuration is back."
        return CommandFailure("piko: \(Self.unit) did not start. \(outcome) The end of its log:\n\(log.dropLast())")
    }
}
