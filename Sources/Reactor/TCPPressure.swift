// Linux throttles every TCP socket of a machine once they hold about 6% of its memory together (`net.ipv4.tcp_mem`). A node's own budget
// is far larger, so a few slow downloads can get there first.

internal import Glibc

/// Detects the kernel's memory pressure on TCP, and words the cure.
public enum TCPPressure {
    /// What to tell the operator. Nil unless the kernel is throttling now.
    public static var warning: String? {
        // Containers and hardened units hide the sysctl, but not this file.
        guard isUnderPressure(protocols: text("/proc/self/net/protocols")) else { return nil }
        return "the kernel throttles all TCP connections, because their buffers have reached its limit; on the host, run: \(command)"
    }

    /// What to recommend for a new server. Nil if the limit is high enough, or hidden.
    public static var advice: String? {
        let limits = text("/proc/sys/net/ipv4/tcp_mem").split(separator: "\t")
        guard limits.count == 3, let pressure = Int(limits[1]), pressure < machinePages / 4 else { return nil }
        return """
            Slow downloads can make Linux throttle all connections. Raise its limit, also for the next boot:
              echo 'net.ipv4.tcp_mem = \(pages)' > /etc/sysctl.d/90-piko.conf && sysctl -p /etc/sysctl.d/90-piko.conf

            """
    }

    /// Reads the column `press` of /proc/net/protocols.
    package static func isUnderPressure(protocols: String) -> Bool {
        let lines = Array(protocols.utf8).split(separator: UInt8(ascii: "\n"))
        guard let column = lines.first.flatMap({ words($0).firstIndex(of: "press") }) else { return false }
        return lines.contains { $0.starts(with: "TCP ".utf8) && words($0).dropFirst(column).first == "yes" }
    }

    private static func words(_ line: ArraySlice<UInt8>) -> [String] {
        line.split(separator: UInt8(ascii: " ")).map { String(decoding: $0, as: UTF8.self) }
    }

    private static var command: String { "sysctl -w net.ipv4.tcp_mem='\(pages)'" }

    /// Lets the pressure begin at half of the machine's memory, where a node's budget ends.
    private static var pages: String {
        let tenth = machinePages / 10
        return "\(4 * tenth) \(5 * tenth) \(6 * tenth)"
    }

    private static var machinePages: Int { sysconf(Int32(_SC_PHYS_PAGES)) }

    private static func text(_ path: String) -> String {
        String(decoding: (try? FileContents.read(path, bytesMax: 65_536)) ?? [], as: UTF8.self)
    }
}
