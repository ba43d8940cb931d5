// The short name of a file of listeners, by which `piko fleet apply` sees that a device has it.

import PikoCrypto

/// Names files by their content.
public enum ListenerDigest {
    /// Twelve hexadecimal digits of the SHA-256.
    public static func of(_ bytes: [UInt8]) -> String {
        DeviceKey.digest(of: bytes).prefix(6).map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }.joined()
    }
}
