// Compares the settings in a running node's files with the cluster's. Every function calls the disk, and can run on a thread.

import PikoConfig
import PikoFeatureSeam
import PikoNodeState
import PikoReactor
import PikoServerSettings

/// The node's configuration file and state folder.
struct SettingsFiles: Sendable {
    let invocation: Invocation
    let folder: String

    func read() throws(ConfigError) -> StoredSettings {
        let stored = try StoredSettings(invocation.strictly, environment: ProgramEnvironment.variables)
        guard !stored.folder.isEmpty, ProgramEnvironment.realPath(folder) == stored.folder else {
            throw ConfigError("server.state_dir: is not set, or has changed; set it and reload the server")
        }
        return stored
    }

    /// Throws what a reload with these shared settings would find, apart from ports that are taken.
    @discardableResult
    func check(_ shared: SettingsBundle) throws(ConfigError) -> GenerationSetup {
        var stored = try read()
        stored.shared = shared.values
        let copies = try FolderChange(writing: shared.files, in: stored.folder)
        defer { copies.undo() }
        let setup = try GenerationSetup(reading: try stored.load(read: FileContents.read))
        if let problem = setup.tokenKeys.problem { throw ConfigError(problem) }
        return setup
    }

    /// The files to write for these settings and restored token keys. Nil if the node has them all.
    func changes(for shared: SettingsBundle, tokenKeys: [String: [UInt8]]) -> [String: [UInt8]]? {
        var lackingKeys = tokenKeys.filter { !has($0.value, as: $0.key) }
        // Other nodes get their keys from `join`, and `new-keys` may have replaced them.
        if !lackingKeys.isEmpty, (try? read())?.isConfiguredMember == false { lackingKeys = [:] }
        if lackingKeys.isEmpty, has(shared.values.yaml, as: StoredSettings.sharedName) { return nil }
        return shared.stateFiles(as: StoredSettings.sharedName).merging(lackingKeys) { $1 }
    }

    /// A single server's first rule creates shared settings without any value. Their file changes nothing, so it needs no reload.
    func createIfEmpty(_ shared: SettingsBundle) throws(ConfigError) {
        guard shared.values.yaml == SettingValues().yaml else { return }
        guard FileAccess.isMissing("\(folder)/\(StoredSettings.sharedName)") else { return }
        try check(shared)
        _ = try FolderChange(writing: shared.stateFiles(as: StoredSettings.sharedName), in: folder)
    }

    /// Removes the copies that no setting names. Returns the node's own keys that differ from `shared`, or nil if they can't be read.
    func tidy(for shared: SettingsBundle) -> [String]? {
        guard let stored = try? read() else { return nil }
        // A kept copy of the settings may name other files.
        if !StateFolder.hasCopy(of: StoredSettings.sharedName, in: folder) { stored.removeUnusedFiles() }
        return (try? stored.ownSharedPart()).map { SharedKeys.differences(own: $0, shared: shared) }
    }

    /// The node's `shared.yaml`, if writing these files would replace it by another one.
    func sharedFile(replacedBy files: [String: [UInt8]]) -> FileCopy? {
        guard let new = files[StoredSettings.sharedName] else { return nil }
        let old = FileCopy(reading: "\(folder)/\(StoredSettings.sharedName)", bytesMax: ConfigFile.bytesMax)
        return old.isMissing || (try? old.contents()) == new ? nil : old
    }

    private func has(_ bytes: [UInt8], as name: String) -> Bool {
        (try? FileContents.readFile("\(folder)/\(name)", bytesMax: ConfigFile.bytesMax)) == bytes
    }
}
