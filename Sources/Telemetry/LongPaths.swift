// What the kernel's settings cost an agent and a server that are far apart, for the diagnosis of either. Pure: the caller reads.

extension Diagnosis {
    /// `chosen`: the congestion control that the program's own configuration names; empty: none. `read`: the text of a file; nil where it can't be read.
    public static func longPaths(chosen: String, _ read: (_ path: String) -> String?) -> Check {
        let name = "long paths"
        let folder = "/proc/sys/net/ipv4/tcp_"
        guard let restart = read(folder + "slow_start_after_idle").map(word), let system = read(folder + "congestion_control").map(word)
        else {
            return Check(name, .note, "can't be read here")
        }
        let control = chosen.isEmpty ? system : chosen
        var hints: [String] = []
        if restart != "0" {
            hints.append(
                "transfers start slowly after a pause (two extra round trips for 100 kB): sysctl -w net.ipv4.tcp_slow_start_after_idle=0")
        }
        if control != "bbr" {
            hints.append(
                "bbr is much faster on links that lose packets, if the kernel has it: sysctl -w net.ipv4.tcp_congestion_control=bbr")
        }
        let key = chosen.isEmpty ? "net.ipv4.tcp_congestion_control" : "congestion_control"
        return Check(
            name, hints.isEmpty ? .ok : .note, "net.ipv4.tcp_slow_start_after_idle \(restart), \(key) \(control)",
            hint: hints.joined(separator: "; "))
    }

    private static func word(_ text: String) -> String { String(text.prefix { !$0.isWhitespace }) }
}
