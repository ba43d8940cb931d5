// Finds out whether a folder holds a home folder, under whatever name it is reached.

internal import Glibc

/// The home folders that a slip could publish: the user's own, also under sudo or without `HOME`, and the system's usual ones.
public enum HomeFolders {
    /// A home folder that is `folder` or lies below it; nil if there is none.
    public static func first(in folder: String, environment: [String: String]) -> String? {
        guard let wanted = identity(of: folder) else { return nil }
        let users = [geteuid(), environment["SUDO_UID"].flatMap { uid_t($0) }].compactMap(\.self)
        let homes = [environment["HOME"], environment["SUDO_HOME"]] + users.map(home(of:)) + ["/home", "/root", "/"]
        return homes.compactMap(\.self).first { home in
            // Identities are compared, because a bind mount gives a folder a second real path.
            guard let parts = ProgramEnvironment.realPath(home)?.utf8.split(separator: UInt8(ascii: "/")) else { return false }
            return (0...parts.count).contains { depth in
                identity(of: "/" + parts.prefix(depth).map { String(decoding: $0, as: UTF8.self) }.joined(separator: "/")) == wanted
            }
        }
    }

    /// The home folder of the user with this name or number.
    public static func home(ofUser name: String) -> String? {
        let entry = unsafe getpwnam(name)
        return (unsafe entry?.pointee.pw_uid ?? uid_t(name)).flatMap(home(of:))
    }

    private static func home(of user: uid_t) -> String? {
        guard let entry = unsafe getpwuid(user), let path = unsafe entry.pointee.pw_dir else { return nil }
        return unsafe String(cString: path)
    }

    /// The device and the inode.
    private static func identity(of path: String) -> [UInt64]? {
        var facts = stat()
        return unsafe stat(path, &facts) == 0 ? [UInt64(facts.st_dev), UInt64(facts.st_ino)] : nil
    }
}
