// `piko server restore` in a pod of the Helm chart. An init container waits until its pod has got a backup, or another pod runs.

import Glibc
import PikoBase
import PikoConfig
import PikoHelpers
import PikoNodeState
import PikoReactor
import PikoServerSettings

/// A pod of a release with `restore: true`.
struct PodRestore {
    private let server: Invocation
    private let stored: StoredSettings
    private let config: ServerConfig

    /// Nil anywhere else.
    init?() throws(CommandFailure) {
        let environment = ProgramEnvironment.variables
        guard let path = environment[NodeFiles.restoreVariable] else { return nil }
        let flags = [FlagValue(name: "config.path", value: path), FlagValue(name: "config.expand-env", value: "true")]
        let server = Invocation(command: .serverRun, flags: flags)
        stored = try ConfigurationFile.reporting { () throws(ConfigError) in try StoredSettings(server, environment: environment) }
        config = try ConfigurationFile.load(ServerConfig.self, server, environment: environment)
        self.server = server
    }

    /// A restore writes the first file last, and a server writes the second.
    private var hasState: Bool {
        [StoredSettings.sharedName, DomainFiles.termsName].contains { !FileAccess.isMissing("\(stored.folder)/\($0)") }
    }

    private var hasPeer: Bool {
        let port = config.cluster.gossip.bindAddress.port
        let addresses = config.cluster.join.flatMap { name in
            SocketAddress(text: name).map { [$0] } ?? (try? Questioner(within: .seconds(3)).resolve(name, port)) ?? []
        }
        return addresses.contains { Questioner.knock(at: $0) == nil }
    }

    func wait() {
        if hasState || hasPeer { return }
        Output.complain("Waiting for a backup: run piko server restore - in the container restore of one pod.\n")
        while !FileAccess.locking(stored.folder, { hasState }), !hasPeer { sleep(1) }
        // The end of this container would kill the command that has just restored.
        sleep(2)
    }

    /// Returns the warnings.
    func install(_ files: [String: [UInt8]], domain: String) throws(CommandFailure) -> [String] {
        guard domain == config.server.domain else {
            let found = domain.isEmpty ? "a server without a domain" : VisibleText.escaping(domain)
            throw CommandFailure("piko: this is the backup of \(found), but the release has the domain \(config.server.domain)")
        }
        let state = try ConfigurationFile.reporting { () throws(ConfigError) in
            let chart = try SettingsBundle(stored.given, read: FileContents.readFile)
            return try ChartState(files, chart: chart.values, run: .random(in: 1 ... .max))
        }
        try FileAccess.locking(stored.folder) { () throws(CommandFailure) in try write(state.files) }
        if state.droppedKeys.isEmpty { return [] }
        return ["the chart's values replace these settings of the backup: \(state.droppedKeys.joined(separator: ", "))"]
    }

    private func write(_ files: [String: [UInt8]]) throws(CommandFailure) {
        if hasState || hasPeer {
            throw CommandFailure("piko: this release already has a node's state; restore into a new release with empty volumes")
        }
        let change = try ConfigurationFile.reporting { () throws(ConfigError) in try FolderChange(writing: files, in: stored.folder) }
        do throws(CommandFailure) {
            let whole = try ConfigurationFile.load(ServerConfig.self, server.strictly, environment: ProgramEnvironment.variables)
            try ServerCheck.checkFiles(whole)
        } catch {
            change.undo()
            throw error
        }
    }
}
