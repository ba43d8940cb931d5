// Finds a state folder that this user may not enter. A server that starts on it can't tell whether it has lost access rules.

internal import PikoReactor

/// For the trial run of an upgrade, and for `check`.
package enum StateFolderAccess {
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
