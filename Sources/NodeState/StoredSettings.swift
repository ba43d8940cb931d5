// The settings in a node's state folder. With them, a plain `piko server` starts the node again.
//
//     defaults  <  shared.yaml  <  node.yaml  <  --config.path  <  flags

package import PikoConfig
internal import PikoReactor
package import PikoServerSettings

/// All sources of one server's settings. Paths in `shared` and `node` begin at the state folder.
package struct StoredSettings {
    /// A copy of the cluster's shared settings.
    package static let sharedName = "shared.yaml"
    /// What `invite-node`, `join` or `restore` chose for this node.
    package static let nodeName = "node.yaml"
    package static let clusterKeyName = "cluster.key"

    /// Empty if the server has no state folder.
    package let folder: String
    package var shared = SettingValues()
    package var node = SettingValues()
    /// What the file and the flags say.
    package let given: SettingValues
    /// A pipe can be read only once.
    private let file: ConfigFile?
    private let invocation: Invocation
    private let environment: [String: String]

    package init(_ invocation: Invocation, environment: [String: String]) throws(ConfigError) {
        (self.invocation, self.environment) = (invocation, environment)
        file = try ServerConfig.file(invocation, FileContents.read)
        // A full disk, a power cut or an editor leaves such a file, and the defaults would open every port.
        if let file, file.isBlank {
            throw ConfigError("\(file.name): has no settings; restore the file, or write {} to reset everything to its default")
        }
        given = try SettingValues(invocation, file: file, environment: environment)
        let isNamed = !given["server.state_dir"].isEmpty
        // Someone who describes a server may not mean the node in the default folder. See `refuseIgnoredNode`.
        let isPlain = file == nil && given.removing(["log", "server"]).texts.isEmpty
        let usesDefault = isPlain || !given["server.domain"].isEmpty || environment["STATE_DIRECTORY"] != nil
        let path = isNamed ? given["server.state_dir"] : usesDefault ? DomainDefaults.stateFolder(environment: environment) : ""
        folder = path.isEmpty ? "" : ProgramEnvironment.realPath(path) ?? path
        shared = try read(Self.sharedName)
        node = try read(Self.nodeName)
        // Without them, the node would start with open ports.
        if shared.texts.isEmpty, !node["cluster.join"].isEmpty, own["server.domain"].isEmpty, hasClusterKey {
            throw ConfigError("\(folder)/\(Self.sharedName): is missing or empty; move the folder away, and join the cluster again")
        }
    }

    /// Set if the settings have no domain, although the server had one. Other commands than `check` lack the server's file and flags.
    private var lostDomain: String? {
        guard [.serverRun, .serverCheck].contains(invocation.command), shared.merging(own)["server.domain"].isEmpty else { return nil }
        let isNamed = given.texts["server.state_dir"] != nil || environment["STATE_DIRECTORY"] != nil
        guard isNamed || file != nil else { return nil }
        // With the domain, the file has also lost the default folder.
        let state = isNamed ? folder : DomainDefaults.stateFolder(environment: environment)
        let terms = DomainFiles(folder: state).terms
        guard !state.isEmpty, FileAccess.owner(of: terms) != nil else { return nil }
        let separate = isNamed ? "" : ". For a separate server, set server.state_dir to another folder, or to \"\" for none"
        return """
            server.domain: is missing, but \(state) belongs to a server with a domain; set it again. To give up the domain and its \
            guards, stop that server and delete \(terms)\(separate)
            """
    }

    /// Throws if a start would pass over the node in the default folder, and so open that node's ports without its guards.
    package func refuseIgnoredNode() throws(ConfigError) {
        guard folder.isEmpty, given.texts["server.state_dir"] == nil else { return }
        let usual = DomainDefaults.stateFolder(environment: environment)
        guard [Self.nodeName, Self.sharedName].contains(where: { FileAccess.owner(of: "\(usual)/\($0)") != nil }) else { return }
        throw ConfigError(
            """
            server.state_dir: \(usual) holds a node; to start it with these settings, add --server.state-dir \(usual). \
            For a separate server, name another folder, or "" for none
            """)
    }

    /// A folder that this user can't enter belongs to somebody else's server.
    private func read(_ name: String) throws(ConfigError) -> SettingValues {
        let path = "\(folder)/\(name)"
        guard !folder.isEmpty, FileAccess.owner(of: path) != nil else { return SettingValues() }
        let bytes: [UInt8]
        do throws(SystemError) {
            bytes = try FileContents.readFile(path, bytesMax: ConfigFile.bytesMax)
        } catch {
            throw ConfigError("server.state_dir: \(error)")
        }
        // The records supply the shared settings again, but nothing else has the node's own, and they may guard its ports.
        if bytes.isEmpty, name == Self.nodeName {
            throw ConfigError("\(path): is empty, so this node's settings are lost; move the folder away, and restore or join again")
        }
        return try SettingValues(ConfigFile(name: path, bytes: bytes))
    }

    /// The settings that win over the shared ones.
    package var own: SettingValues { node.resolvingPaths(in: folder).merging(given) }

    /// Whether the cluster's key is the one in the state folder.
    package var hasClusterKey: Bool {
        own["cluster.gossip.secret_keys"].isEmpty && own.texts["cluster.gossip.secret_key_files"] == ["\(folder)/\(Self.clusterKeyName)"]
    }

    /// What other nodes could use of these settings. Loopback is a node's own address only if it has joined others there. Otherwise a
    /// private port would move to the address that a node gets later.
    package func sharedPart(of values: SettingValues) -> SettingValues {
        let host = SharedKeys.host(of: own)
        return SharedKeys.part(of: values, host: SharedKeys.isLoopback(host) && !hasClusterKey ? "" : host)
    }

    /// Those of the node's own settings that other nodes could use.
    package func ownSharedPart() throws(ConfigError) -> SettingsBundle {
        try SettingsBundle(sharedPart(of: own), read: FileContents.readFile)
    }

    /// The shared settings, with this node's paths and address.
    package var localised: SettingValues { SharedKeys.localised(shared, host: SharedKeys.host(of: own)).resolvingPaths(in: folder) }

    /// The configuration from all sources. `beforeFiles` sees it before the files that it names are read.
    package func load<Failure: Error>(
        read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8],
        beforeFiles: (ServerConfig) throws(ConfigError) -> Void = { _ in }
    ) throws(ConfigError) -> ServerConfig {
        let lostDomain = lostDomain
        if let lostDomain, !invocation.tolerates { throw ConfigError(lostDomain) }
        let values = localised.merging(node.resolvingPaths(in: folder))
        let stored = values.texts.isEmpty ? [] : [ConfigFile(name: "the settings in \(folder)", bytes: values.yaml)]
        func readOnce(_ path: String, bytesMax: Int) throws(Failure) -> [UInt8] {
            if let file, file.name == path { return file.bytes }
            return try read(path, bytesMax)
        }
        var config = try ServerConfig(invocation, stored: stored, environment: environment, read: readOnce, beforeFiles: beforeFiles)
        if let lostDomain { config.tolerateLostDomain(lostDomain) }
        return config
    }

    /// Removes the copies of files that no setting names any more.
    package func removeUnusedFiles() {
        guard !folder.isEmpty else { return }
        var used: Set<String> = []
        for values in [localised, own, node.resolvingPaths(in: folder)] { _ = values.mappingFiles { used.insert($1).memberAfterInsert } }
        let copies = "\(folder)/\(SettingsBundle.folderName)"
        for name in (try? FileContents.names(in: copies)) ?? [] where name.count == 64 && !used.contains("\(copies)/\(name)") {
            FileContents.remove("\(copies)/\(name)")
        }
    }
}
