// `piko server backup`.

import Glibc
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

/// Writes one running node's backup.
enum BackupCommand {
    static let spec = CommandSpec(
        name: "backup", summary: "Save a running server's users, keys, certificates and settings in one file.",
        details: """
            Run it on any node, as root or as the server's user. Only root can include ssh users. The file holds all keys of the \
            cluster, so keep it private. It replaces an earlier backup only if the server has all changes in that file.
            """,
        command: .serverBackup, arguments: [ArgumentSpec(name: "FILE", help: "The file to write, or - for standard output.")],
        flags: ServerCommands.controlFlags,
        examples: [ExampleSpec("piko server backup piko.backup", "Back up the server on this machine:")])

    static func run(_ invocation: Invocation) throws(CommandFailure) -> String {
        let path = invocation.arguments[0]
        if path == "-", ProgramEnvironment.isTerminal(1) {
            throw CommandFailure("piko: a terminal would show the keys and damage the backup; redirect it, and run kubectl exec without -t")
        }
        // The server's user can write the stored settings, so root must not open the files that they name.
        var config = ServerConfig()
        config.server.controlSocket = try ConfigurationFile.reporting { () throws(ConfigError) in
            try StoredSettings(invocation, environment: ProgramEnvironment.variables).own["server.control_socket"]
        }
        let (node, peer) = try ControlCommand.reply("backup", config, within: ControlCommand.changeTimeMax)
        guard let peer else { throw CommandFailure("piko: cannot find out which user runs the server; try again") }
        var archive = BackupArchive(time: SystemClock.unixNanoseconds / 1_000_000_000, node: node.text("node"), domain: node.text("domain"))
        var warnings: [String] = []
        do {
            let state = try peer.acting { try FileAccess.asOwner(of: node.text("state_dir")) { try StateCollector(node) } }
            for (name, bytes) in state.files { archive.files["state/\(name)"] = bytes }
            (archive.cluster, warnings) = (clusterID(state.files[RecordsKey.fileName]), state.warnings)
        } catch {
            throw CommandFailure("piko: cannot take a backup: \((error as? ConfigError)?.message ?? "\(error)")")
        }
        do throws(SystemError) {
            for (name, bytes) in try SSHBackup.read(domain: archive.domain) { archive.files["ssh/\(name)"] = bytes }
        } catch {
            warnings.append("the backup lacks the ssh users (\(error)); run this command as root")
        }
        if let keys = node["not_in_effect"]?.allStrings, !keys.isEmpty {
            warnings.append("the backup has settings that the server has not loaded yet: \(keys.joined(separator: ", "))")
        }
        for silent in node["silent_nodes"]?.allStrings ?? [] {
            warnings.append("node \(silent) did not answer, so the backup may lack its latest usage totals")
        }
        let size = try write(archive, to: path)
        for warning in warnings { Output.complain("Warning: \(VisibleText.escaping(warning))\n") }
        if path == "-" { return "" }
        return "Wrote \(path) (\((size + 1_023) / 1_024) KiB). It holds the server's keys, so keep it private.\n"
    }

    static func clusterID(_ keyFile: [UInt8]?) -> String {
        keyFile.flatMap { RecordsKey(text: String(decoding: $0, as: UTF8.self)) }?.clusterID ?? ""
    }

    private static func write(_ archive: BackupArchive, to path: String) throws(CommandFailure) -> Int {
        if path != "-", !FileAccess.isMissing(path) {
            guard let old = try? FileContents.readFile(path, bytesMax: BackupArchive.bytesMax) else {
                throw CommandFailure("piko: \(path) exists and can't be read as a backup; choose another name")
            }
            if let objection = BackupReplacement.objection(to: archive, replacing: old) {
                throw CommandFailure("piko: \(path) \(objection)")
            }
        }
        let bytes = archive.bytes
        guard bytes.count <= BackupArchive.bytesMax else { throw CommandFailure("piko: the backup would be larger than 1 GiB") }
        if path == "-" {
            // Descriptor 1 itself would get control characters as escapes.
            let output = fcntl(1, F_DUPFD_CLOEXEC, 3)
            defer { close(output) }
            guard InheritedOutput.write(descriptor: output, bytes: bytes.span) else {
                throw CommandFailure("piko: cannot write the whole backup to standard output; discard what arrived")
            }
            return bytes.count
        }
        do throws(SystemError) {
            // The server's user may have put a link at the path.
            try FileContents.replace(path, with: bytes, followsLink: false)
        } catch {
            throw CommandFailure("piko: cannot write the backup: \(error); choose a writable folder with free space")
        }
        return bytes.count
    }
}
