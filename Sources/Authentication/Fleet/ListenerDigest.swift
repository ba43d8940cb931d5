// The short name of a file of listeners, by which `piko fleet apply` sees that a device has it.

import PikoCrypto
import PikoText

/// Names files by their content.
public enum ListenerDigest {
    /// Twelve hexadecimal digits of the SHA-256.
    public static func of(_ bytes: [UInt8]) -> String {
        Hex.encode(SHA256.hash(bytes).prefix(6))
    }
}
