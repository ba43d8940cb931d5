// Checks of a tenant's name and domain, which agents and servers share.

/// Rules of tenants' names: what is wrong, or nil.
public enum TenantRule {
    private static let idBytesMax = 63

    /// A tenant's name stands before the slash in "TENANT/ENDPOINT".
    @Sendable public static func id(_ text: String) -> String? {
        let isName = text.utf8.allSatisfy {
            isLetterOrDigit($0) || $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: "_") || $0 == UInt8(ascii: ".")
        }
        guard !text.isEmpty, text.utf8.count <= idBytesMax, isName else {
            return "is not a valid tenant name (1 to \(idBytesMax) letters, digits, \"-\", \"_\" and \".\")"
        }
        return nil
    }

    @Sendable package static func domain(_ text: String) -> String? {
        let labels = text.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        let areLabels = labels.allSatisfy { label in
            !label.isEmpty && label.count <= 63
                && label.allSatisfy { isLetterOrDigit($0) || $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: "_") }
        }
        return areLabels && text.utf8.count <= 240 ? nil : "is not a domain (for example acme.example.com)"
    }

    private static func isLetterOrDigit(_ byte: UInt8) -> Bool {
        (0x30...0x39).contains(byte) || (0x41...0x5a).contains(byte) || (0x61...0x7a).contains(byte)
    }
}
