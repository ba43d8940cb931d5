// `piko server restore`.

import PikoBase
import PikoConfig
import PikoHelpers
import PikoJSON
internal import PikoMigrations
import PikoNodeState
import PikoOwners
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry
import PikoText

/// Makes a new node from a backup.
enum RestoreCommand {
    private static let address = ClusterCommands.address
    private static let withoutSSH = FlagSpec(name: "without-ssh", placeholder: "BOOL", isTruth: true, help: "Leave out the ssh users.")
    private static let wait = FlagSpec(
        name: "wait", placeholder: "BOOL", isTruth: true, help: "For the Helm chart: read no file, and wait until a pod has been restored.")

    static let spec = CommandSpec(
        name: "restore", summary: "Start a server on an empty machine from a backup.",
        details: """
            With the Debian package, root's command sets up the service. Otherwise the node runs in the foreground, and a plain piko \
            server starts it again later. Flags of piko server replace the backup's settings. Revocations made after the backup are \
            missing until the node reaches another node that has them. In a pod of the Helm chart with restore=true, it fills the \
            new release.
            """,
        command: .serverRestore,
        arguments: [ArgumentSpec(name: "FILE", help: "The file that piko server backup wrote, or - for standard input.")],
        flags: [address, withoutSSH, wait] + ServerConfig.keys.map(FlagSpec.init),
        commonFlags: [address.name, withoutSSH.name, "server.state-dir"],
        examples: [ExampleSpec("piko server restore piko.backup", "Replace a lost server:")])

    static func run(_ invocation: Invocation) throws(CommandFailure) -> String {
        func flag(_ name: String) -> String? { ClusterCommands.value(name, invocation) }
        let pod = try PodRestore()
        if flag(wait.name)?.lowercased() == "true" {
            guard let pod else { throw CommandFailure("piko: --wait: works only in a pod of the Helm chart with restore=true") }
            pod.wait()
            return ""
        }
        let path = invocation.arguments[0] == "-" ? FileContents.inputName : invocation.arguments[0]
        let archive = try read(path)
        let sshFiles = flag(withoutSSH.name)?.lowercased() == "true" ? [:] : archive.files(in: "ssh")
        if let pod {
            if let other = invocation.flags.first(where: { $0.name != withoutSSH.name }) {
                throw CommandFailure("piko: --\(other.name): a pod takes its settings from the chart's values; leave the flag out")
            }
            guard sshFiles.isEmpty else { throw CommandFailure("piko: the backup has ssh users, and pods have no sshd; add --without-ssh") }
            let warnings = try pod.install(state(of: archive, at: path), domain: archive.domain)
            return summary(of: archive, "The pods start now.", warnings: warnings)
        }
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
        var files = try state(of: archive, at: path)
        let settings = try ConfigurationFile.reporting { () throws(ConfigError) in
            try RestoredSettings(
                SettingValues(StoredSettings.nodeName, in: files), shared: SettingValues(StoredSettings.sharedName, in: files),
                nodeID: Hex.encode(Random.bytes(4)),
                address: flag(address.name) ?? "", overridden: Set(ServerConfig.keys.filter { flag($0.flag) != nil }.map(\.path)),
                machine: SocketAddress.ofMachine)
        }
        files[StoredSettings.nodeName] = settings.values.merging(SettingValues(["server.state_dir": [install.folder]])).yaml
        if let origin = settings.origin { files[NodeAddress.Origin.fileName] = origin.bytes }
        for (name, bytes) in files where name.hasPrefix(StateCollector.tenantsFolder + "/") {
            files[name] = TenantPaths.rewrite(bytes) { $0.hasPrefix("/") ? $0 : "\(install.folder)/\($0)" }
        }
        // A server without a domain has none of the files that `NodeInstall` looks for. The new Debian service has only empty ones.
        if !install.isService, let name = files.keys.sorted().first(where: { !FileAccess.isMissing("\(install.folder)/\($0)") }) {
            throw CommandFailure(
                "piko: this machine already has a node's state (\(install.folder)/\(VisibleText.escaping(name))); move it away")
        }
        let place = "Its settings, and copies of the files that they name, are in \(install.folder)."
        let note = summary(of: archive, place, warnings: settings.warnings)
        return try SSHBackup.restoring(sshFiles) { () throws(CommandFailure) in try install.start(files: files, note: note) }
    }

    private static func summary(of archive: BackupArchive, _ outcome: String, warnings: [String]) -> String {
        var lines = [
            "Restored the backup of \(Timestamp.text(unixSeconds: archive.time)) from node \(archive.node).", outcome,
            "Warning: later revocations, suspensions and rules are missing. Repeat them, unless another node of the cluster still runs.",
        ]
        if !archive.domain.isEmpty, namesTenantFiles(archive) {
            lines.append("The backup has tenants in files. They are suspended until you run: piko tenants import")
        }
        return (lines + warnings.map { "Warning: \($0)" }).map { VisibleText.escaping($0) + "\n" }.joined()
    }

    private static func namesTenantFiles(_ archive: BackupArchive) -> Bool {
        let files = archive.files(in: "state")
        let settings = [StoredSettings.nodeName, StoredSettings.sharedName].compactMap { try? SettingValues($0, in: files) }
        return settings.contains { !$0.tenantKeys.isEmpty }
    }

    private static func state(of archive: BackupArchive, at path: String) throws(CommandFailure) -> [String: [UInt8]] {
        var files = archive.files(in: "state")
        if let problem = files[StoredFormat.fileName].flatMap(StoredFormat.problem) { throw CommandFailure("piko: \(path) \(problem)") }
        try checkRecords(files[RecordFile.name], of: path)
        // The cluster may have imported these totals from that node already.
        if let usage = files[NodeFiles.usage].flatMap(JSONValue.init(document:)) {
            files[NodeFiles.usage] = usage.updating(fields: ["node": .string(archive.node)]).documentBytes
        }
        let now = SystemClock.unixNanoseconds / 1_000_000_000
        let claims = files[ClaimFile.name] ?? []
        files[ClaimFile.restoredName] = ClaimFile.restoring(claims, backupTime: archive.time, now: now)
        return files
    }

    private static func read(_ path: String) throws(CommandFailure) -> BackupArchive {
        do {
            let isInput = path == FileContents.inputName
            let limit = BackupArchive.bytesMax
            let bytes = try isInput ? FileContents.readInput(bytesMax: limit) : FileContents.read(path, bytesMax: limit)
            let archive = try BackupArchive(reading: bytes)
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
