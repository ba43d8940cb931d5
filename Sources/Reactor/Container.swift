// Finds out whether Piko runs in its own Docker or podman container, and what outlasts that container.

internal import PikoText

/// The container of this process.
public enum Container {
    /// The image's folder for state.
    public static let stateFolder = "/var/lib/piko"

    private static let runtimeMarks = ["/.dockerenv", "/run/.containerenv"]
    private static let memoryFileSystems = ["tmpfs", "ramfs"]

    /// False in a container that serves as a whole machine. That one has a shell, and another first process.
    public static var isInside: Bool {
        guard ProgramEnvironment.variables["KUBERNETES_SERVICE_HOST"] == nil else { return false }
        guard runtimeMarks.contains(where: { FileAccess.owner(of: $0) != nil }) else { return false }
        return System.processIdentifier == 1 || FileAccess.isMissing("/bin/sh")
    }

    /// Whether the folder is known to end with the container. It need not exist yet.
    public static func wouldLose(_ folder: String) -> Bool {
        guard isInside else { return false }
        let ancestors = sequence(first: folder[...]) { path in path.lastIndex(of: "/").map { path[..<$0] } }
        guard let path = ancestors.lazy.compactMap({ ProgramEnvironment.realPath("\($0)/") }).first else { return false }
        guard let table = try? FileContents.read("/proc/self/mounts", bytesMax: 1 << 20) else { return false }
        return !isOnVolume(path, mounts: String(decoding: table, as: UTF8.self))
    }

    /// `mounts` has the format of fstab(5). A later mount hides an earlier one.
    static func isOnVolume(_ path: String, mounts: String) -> Bool {
        let rows = mounts.split(separator: "\n").map { $0.split(separator: " ").map(String.init) }
        for row in rows.reversed() where row.count > 2 && row[1] != "/" {
            let mountPoint = row[1].replacing("\\040", with: " ")
            if (path + "/").hasPrefix(mountPoint + "/") { return !memoryFileSystems.contains(row[2]) }
        }
        return false
    }
}
