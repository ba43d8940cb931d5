// Sets a node up from the files of its state folder, as the Debian service or in the foreground. `join` and `restore` use it.

internal import PikoConfig
internal import PikoHelpers
internal import PikoNodeState
internal import PikoReactor
internal import PikoRecords
internal import PikoServerSettings

/// A machine that has no node yet.
struct NodeInstall {
    let folder: String
    let isService: Bool
    /// The command's flags that are settings of a server.
    private let flags: [FlagValue]
    private let own: SettingValues
    private let output: ChangeOutput

    private static let folderFlag = "server.state-dir"
    /// Any of these makes a folder a node's.
    private static let marks =
        JoinToken.tokenKeyNames + [StoredSettings.nodeName, StoredSettings.sharedName, RecordsKey.fileName, RecordFile.name]

    /// Throws if the machine has state, or no room for it.
    init(_ invocation: Invocation) throws(CommandFailure) {
        let (known, environment) = (Set(ServerConfig.keys.map(\.flag)), ProgramEnvironment.variables)
        flags = invocation.flags.filter { known.contains($0.name) }
        let given = try ConfigurationFile.reporting { () throws(ConfigError) in
            try SettingValues(invocation, file: nil, environment: environment).resolvingPaths(
                in: ProgramEnvironment.workingDirectory ?? ".")
        }
        output = ChangeOutput(invocation)
        let named = given["server.state_dir"]
        own = given.removing(["server.state_dir"])
        isService = PackagedService.isThisProgram && named.isEmpty && given["server.control_socket"].isEmpty
        folder = named.isEmpty ? DomainDefaults.stateFolder(environment: isService ? [:] : environment) : named
        if let name = Self.marks.first(where: { [folder] in FileAccess.owner(of: "\(folder)/\($0)") != nil }) {
            throw CommandFailure(
                """
                piko: this machine already has a node's state (\(folder)/\(name)); if an earlier restore or join made that node, start it \
                with \(startCommand); to replace it, stop it and move \(folder) away
                """)
        }
        if isService { _ = try PackagedService() }
        try write(["room": [UInt8](repeating: 0, count: 2 * SharedKeys.bytesMax)]).undo()
    }

    private var startCommand: String { isService ? "systemctl start piko-server" : "piko server --\(Self.folderFlag) \(folder)" }

    private func write(_ files: [String: [UInt8]]) throws(CommandFailure) -> FolderChange {
        try ConfigurationFile.reporting { () throws(ConfigError) in try FolderChange(writing: files, in: folder) }
    }

    /// Writes the files, whose paths begin at the state folder, and starts the node. In the foreground, it shows `note` and never returns.
    func start(files: [String: [UInt8]], note: String = "") throws(CommandFailure) -> String {
        guard isService else { return try start(files: files, note: note, as: nil) }
        let service = try PackagedService()
        let lines = try service.uninterrupted { () throws(CommandFailure) in try start(files: files, note: note, as: service) }
        return output.result(lines, changed: true)
    }

    private func start(files given: [String: [UInt8]], note: String, as service: PackagedService?) throws(CommandFailure) -> String {
        var (files, name) = (given, StoredSettings.nodeName)
        if !isService {
            files[name] = try ConfigurationFile.reporting { () throws(ConfigError) in
                try SettingValues(ConfigFile(name: name, bytes: given[name] ?? [])).merging(own).yaml
            }
        }
        var server = Invocation(command: .serverCheck, flags: (isService ? flags : []) + [FlagValue(name: Self.folderFlag, value: folder)])
        // A running server would save its own state over the new files.
        service?.stop()
        var change: FolderChange?
        do throws(CommandFailure) {
            change = try write(files)
            let config = try ConfigurationFile.load(ServerConfig.self, server, environment: [:])
            try ServerCheck.checkFiles(config)
            guard let service else {
                let lines = note + "To start the node again later: \(startCommand)\n"
                _ = Output.print(output.result(lines, changed: true))
                return try CLIMain.become("piko-supervisor", words: server.words)
            }
            // With the domain in its file, a server that has lost its state folder can't start with open ports.
            if !config.server.domain.isEmpty { server.flags.append(FlagValue(name: "domain", value: config.server.domain)) }
            return try service.configure(server) { change.take()?.undo() } + note
        } catch {
            change?.undo()
            _ = service?.restart()
            throw error
        }
    }
}
