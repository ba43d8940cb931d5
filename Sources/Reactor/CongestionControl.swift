// How the kernel paces what TCP sends.

import Glibc
internal import PikoCIOCore

/// The congestion control of TCP sockets.
public enum CongestionControl {
    /// Chooses it for a socket. What a listening socket accepts has it, too.
    public static func choose(_ name: String, for descriptor: Int32) throws(SystemError) {
        let result = unsafe cio_socket_congestion_control(descriptor, name)
        if result < 0 { throw SystemError(code: -result, call: "set congestion control") }
    }

    /// The one that the system gives to sockets without a choice; nil: it can't be read.
    public static var ofSystem: String? { setting("tcp_congestion_control") }

    private static func setting(_ name: String) -> String? {
        guard let bytes = try? FileContents.read("/proc/sys/net/ipv4/\(name)", bytesMax: 1_024) else { return nil }
        return String(decoding: bytes.prefix { $0 != 0x0a }, as: UTF8.self)
    }

    /// What to do about a failure.
    public static func hint(for error: SystemError, _ name: String) -> String {
        let path = "net.ipv4.tcp_allowed_congestion_control"
        return error.code == ENOENT
            ? "the kernel has \(setting("tcp_available_congestion_control") ?? "others"); more are modules, such as tcp_bbr: modprobe tcp_\(name)"
            : "only root may choose it, unless the machine allows it: sysctl -w \(path)=\"\(setting("tcp_allowed_congestion_control") ?? "") \(name)\""
    }
}
