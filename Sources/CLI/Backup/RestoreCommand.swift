// `piko server restore`.

import PikoBase
import PikoConfig
import PikoHelpers
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry
import PikoText

/// Makes a new node from a backup.
enum RestoreCommand {
    private static let address = ClusterCommands.address
    private static let withoutSSH = FlagSpec(name: "without-ssh", placeholder: "BOOL", isTruth: true, help: "Leave out the ssh users.")

    static let spec = CommandSpec(
        name: "restore", summary: "Start a server on an empty machine from a backup.",
        details: """
            With the Debian package, root's command sets up the service. Otherwise the node runs in the foreground, and a plain piko \
            server starts it again later. Flags of piko server replace the backup's settings. Revocations made after the backup are \
            missing until the node reaches another node that has them.
            """,
        command: .serverRestore, arguments: [ArgumentSpec(name: "FILE", help: "The file that piko server backup wrote.")],
        flags: [address, withoutSSH] + ServerConfig.keys.map(FlagSpec.init),
        commonFlags: [address.name, withoutSSH.name, "server.state-dir"],
        examples: [ExampleSpec("piko server restore piko.backup", "Replace a lost server:")])

    static func run(_ invocation: Invocation) throws(CommandFailure) -> String {
        let (path, archive) = (invocation.arguments[0], try read(invocation.arguments[0]))
        func flag(_ name: String) -> String? { ClusterCommands.value(name, invocation) }
        let folder = flag("server.state-dir") ?? DomainDefaults.stateFolder(environment: ProgramEnvironment.variables)
        let present = BackupCommand.clusterID(try? FileContents.readFile("\(folder)/\(RecordsKey.fileName)", bytesMax: 4_096))
        if archive.isOfAnother(cluster: present, domain: "") {
            throw CommandFailure("piko: \(path) is the backup of another cluster than the one in \(folder); restore it on an empty machine")
        }
        if archive.isOfAnother(cluster: "", domain: flag("domain")?.lowercased() ?? "") {
            throw CommandFailure(
                "piko: \(path) is the backup of another cluster, \(VisibleText.escaping(archive.domain)); leave out --domain")
        }
        let install = try NodeInstall(invocation)
        var files = archive.files(in: "state")
        try checkRecords(files[RecordFile.name], of: path)
        let settings = try ConfigurationFile.reporting { () throws(ConfigError) in
            func saved(_ name: String) throws(ConfigError) -> SettingValues {
                try SettingValues(ConfigFile(name: name, bytes: files[name] ?? []))
            }
            return try RestoredSettings(
                saved(StoredSettings.nodeName), shared: saved(StoredSettings.sharedName), nodeID: Hex.encode(Random.bytes(4)),
                address: flag(address.name) ?? "", overridden: Set(ServerConfig.keys.filter { flag($0.flag) != nil }.map(\.path)),
                machine: SocketAddress.ofMachine)
        }
        files[StoredSettings.nodeName] = settings.values.merging(SettingValues(["server.state_dir": [install.folder]])).yaml
        if let origin = settings.origin { files[NodeAddress.Origin.fileName] = origin.bytes }
        // The cluster may have imported these totals from that node already.
        if let usage = files[NodeFiles.usage].flatMap(JSONValue.init(document:)) {
            files[NodeFiles.usage] = usage.updating(fields: ["node": .string(archive.node)]).documentBytes
        }
        for (name, bytes) in files where name.hasPrefix(StateCollector.tenantsFolder + "/") {
            files[name] = TenantPaths.rewrite(bytes) { $0.hasPrefix("/") ? $0 : "\(install.folder)/\($0)" }
        }
        // A server without a domain has none of the files that `NodeInstall` looks for. The new Debian service has only empty ones.
        if !install.isService, let name = files.keys.sorted().first(where: { !FileAccess.isMissing("\(install.folder)/\($0)") }) {
            throw CommandFailure(
                "piko: this machine already has a node's state (\(install.folder)/\(VisibleText.escaping(name))); move it away")
        }
        let lines = [
            "Restored the backup of \(Timestamp.text(unixSeconds: archive.time)) from node \(archive.node).",
            "Its settings, and copies of the files that they name, are in \(install.folder).",
            "Warning: later revocations are missing. Repeat them, unless another node of the cluster still runs.",
        ]
        let note = (lines + settings.warnings.map { "Warning: \($0)" }).map { VisibleText.escaping($0) + "\n" }.joined()
        let sshFiles = flag(withoutSSH.name)?.lowercased() == "true" ? [:] : archive.files(in: "ssh")
        return try SSHBackup.restoring(sshFiles) { () throws(CommandFailure) in try install.start(files: files, note: note) }
    }

    private static func read(_ path: String) throws(CommandFailure) -> BackupArchive {
        do {
            let archive = try BackupArchive(reading: try FileContents.read(path, bytesMax: BackupArchive.bytesMax))
            // Without settings, the node would start with open ports.
            guard archive.files["state/\(StoredSettings.nodeName)"] != nil else { throw BackupArchive.Failure.damaged }
            return archive
        } catch {
            throw CommandFailure("piko: " + ((error as? BackupArchive.Failure).map { "\(path) \($0.rawValue)" } ?? "\(error)"))
        }
    }

    private static func checkRecords(_ bytes: [UInt8]?, of path: String) throws(CommandFailure) {
        guard let bytes, case let file = try? RecordFile(reading: bytes, kinds: []), file?.isDamaged != false else { return }
        throw CommandFailure("piko: \(path) \((file == nil ? BackupArchive.Failure.newer : .damaged).rawValue)")
    }
}
