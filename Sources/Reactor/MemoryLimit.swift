// How much memory this process may use.

internal import Glibc

/// Reads the limits of the machine and of the process's cgroups, version 1 or 2.
public enum MemoryLimit {
    /// In bytes: the machine's memory, or the cgroup's limit if that is lower.
    public static var ofProcess: Int {
        let pages = sysconf(Int32(_SC_PHYS_PAGES))
        let group = ofGroup { path in
            (try? FileContents.read(path, bytesMax: 65_536)).map { String(decoding: $0, as: UTF8.self) }
        }
        return min(pages > 0 ? pages * Int(System.pageBytes) : .max, Int(clamping: group ?? .max))
    }

    /// The part of a node's memory that waiting transfers may hold. The rest is for programs, tunnels and connections.
    public static func bufferBudget(of limit: Int) -> Int { limit / 2 }

    /// The lowest limit of the process's cgroup and its ancestors, or nil if there is none.
    public static func ofGroup(reading text: (_ path: String) -> String?) -> UInt64? {
        // Above memory.high, the kernel slows a process down until it all but stops.
        let names = ["memory.max", "memory.high", "memory.limit_in_bytes"]
        let files = groups(text("/proc/self/cgroup") ?? "").flatMap { folder in names.map { "\(folder)/\($0)" } }
        return files.compactMap(text).compactMap(bytes).min()
    }

    /// The folders that may have a limit, the process's own first. A container's mount may show any of them as its root.
    package static func groups(_ text: String, controller: Substring = "memory") -> [String] {
        var folders: [String] = []
        for line in text.split(separator: "\n") {
            let parts = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard parts.count == 3 else { continue }
            let isUnified = parts[1].isEmpty
            guard isUnified || parts[1].split(separator: ",").contains(controller) else { continue }
            let root = "/sys/fs/cgroup" + (isUnified ? "" : "/\(controller)")
            var path = parts[2]
            while !path.isEmpty, path != "/" {
                folders.append(root + path)
                path = path[..<(path.lastIndex(of: "/") ?? path.startIndex)]
            }
            folders.append(root)
        }
        return folders
    }

    /// Nil for no limit, which version 1 writes as a number near 2^63.
    package static func bytes(_ text: String) -> UInt64? {
        guard let bytes = UInt64(text.prefix { $0 != "\n" }), bytes < 1 << 60 else { return nil }
        return bytes
    }
}
