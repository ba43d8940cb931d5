// This machine's host name. A service manager may hide it in /proc.

import Glibc

/// Asks the kernel.
public enum MachineName {
    /// Empty if it is not known.
    public static var current: String {
        var name = [CChar](repeating: 0, count: 256)
        guard unsafe gethostname(&name, 255) == 0 else { return "" }
        return String(decoding: name.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    }
}
