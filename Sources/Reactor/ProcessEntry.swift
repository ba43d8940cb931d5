// Who a process is, as /proc tells (proc(5)).

internal import Glibc

/// Any process of this machine.
package struct ProcessEntry {
    package let pid: Int32
    package let name: String
    package let parent: Int32
    /// In clock ticks since the machine started.
    package let start: UInt64

    /// Nil if there is no such process.
    package init?(_ pid: Int32) {
        guard let text = try? FileContents.read("/proc/\(pid)/stat", bytesMax: 4_096) else { return nil }
        guard let open = text.firstIndex(of: UInt8(ascii: "(")), let close = text.lastIndex(of: UInt8(ascii: ")")) else { return nil }
        // Field 3 follows the name. The parent is field 4, and the start is field 22.
        let fields = String(decoding: text[(close + 1)...], as: UTF8.self).split(separator: " ")
        guard fields.count > 19, let parent = Int32(fields[1]), let start = UInt64(fields[19]) else { return nil }
        self.pid = pid
        self.parent = parent
        self.start = start
        name = String(decoding: text[(open + 1)..<close], as: UTF8.self)
    }

    /// Empty once the process has ended.
    package var arguments: [String] {
        let text = (try? FileContents.read("/proc/\(pid)/cmdline", bytesMax: 65_536)) ?? []
        return text.split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
    }

    /// The variables that it started with. Nil if this user may not read them.
    package var environment: [String: String]? {
        guard let text = try? FileContents.read("/proc/\(pid)/environ", bytesMax: 4 << 20) else { return nil }
        var variables: [String: String] = [:]
        for entry in text.split(separator: 0) {
            let name = entry.prefix { $0 != UInt8(ascii: "=") }
            variables[String(decoding: name, as: UTF8.self)] = String(decoding: entry.dropFirst(name.count + 1), as: UTF8.self)
        }
        return variables
    }

    /// A link to its working directory.
    package var workingFolder: String { "/proc/\(pid)/cwd" }

    /// Makes that the working directory of the calling process. Returns false if this user may not.
    package func enterWorkingFolder() -> Bool { unsafe chdir(workingFolder) == 0 }
}
