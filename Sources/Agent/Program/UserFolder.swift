// Where a user's logins, generated names and secret links are stored.

internal import PikoReactor

/// One of the XDG base directories.
struct UserFolder {
    static let config = UserFolder(variable: "XDG_CONFIG_HOME", inHome: [".config"])
    static let state = UserFolder(variable: "XDG_STATE_HOME", inHome: [".local", "state"])

    private let variable: String
    private let inHome: [String]

    /// Piko's folder in it. Nil without a home folder.
    func path(_ environment: [String: String]) -> String? {
        if let named = environment[variable], named.hasPrefix("/") { return named + "/piko" }
        guard let home = environment["HOME"], home.isEmpty || home.hasPrefix("/") else { return nil }
        if home == "/", usesImageFolder { return Container.stateFolder }
        return ([home] + inHome + ["piko"]).joined(separator: "/")
    }

    /// What to do if nothing can be stored.
    var advice: String {
        if Container.isInside, path(ProgramEnvironment.variables) == Container.stateFolder {
            return "mount a writable volume at \(Container.stateFolder)"
        }
        return "set \(variable) to a writable folder"
    }

    /// The image's users have "/" as their home, and can't write there. A volume at the usual place still wins, even if it is empty.
    private var usesImageFolder: Bool {
        guard FileAccess.isMissing("/" + inHome[0]), let owner = FileAccess.owner(of: Container.stateFolder) else { return false }
        // On a host, the folder belongs to the server's service, which must not choose another user's login.
        return owner == 0 || owner == ProgramEnvironment.userIdentifier || Container.isInside
    }
}
