// Finds a state folder that is missing, or that this user may not enter. A server that starts on it may have lost its access rules.

package import PikoConfig
internal import PikoReactor
package import PikoServerSettings

/// For a start, the trial run of an upgrade, and `check`.
package enum StateFolderAccess {
    /// A server with a domain creates its folder, with new keys that admit nobody. Any other would serve without its stored rules.
    package static func requireFolder(of config: ServerConfig, _ environment: [String: String]) throws(ConfigError) {
        let folder = config.server.stateFolder(environment: environment)
        guard config.server.domain.isEmpty, !folder.isEmpty, FileAccess.isMissing(folder) else { return }
        throw ConfigError(
            """
            server.state_dir: \(folder) does not exist, so the server would run without its stored rules and keys; mount its disk or \
            correct the path. For a new server, create the folder with mkdir
            """)
    }

    /// What is wrong with the folder, and the cure. Nil if it can be searched, or does not exist.
    package static func problem(of folder: String) -> String? {
        let inside = "\(folder)/."
        guard !folder.isEmpty, FileStamp(of: inside) == nil else { return nil }
        do throws(SystemError) {
            _ = try FileContents.open(inside)
            return nil
        } catch {
            if error.isMissingFile { return nil }
            let user = ProgramEnvironment.userIdentifier
            return """
                server.state_dir: user \(user) cannot enter \(folder) (\(SystemError.text(of: error.code))), so the server would refuse \
                every visitor; give the folder to the server's user with chown, or set another folder and reload
                """
        }
    }
}
