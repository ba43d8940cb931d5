// Checks of single values in the rules for visitors. Each says what is wrong with a text, or returns nil.

package enum VisitorRule {
    /// Headers that frame or route a message, or that Piko writes itself.
    private static let ownHeaders: Set<String> = [
        "host", "content-length", "transfer-encoding", "connection", "upgrade", "expect", "te", "trailer", "keep-alive", "max-forwards",
        "forwarded", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip",
    ]

    private static func isVisible(_ text: String) -> Bool { text.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f } }

    @Sendable package static func line(_ text: String) -> String? {
        text.utf8.count <= 1_024 && text.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7f } ? nil : "is not one line of at most 1,024 bytes"
    }

    @Sendable package static func pattern(_ text: String) -> String? {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        let isPlain = text.utf8.count <= 255 && text.utf8.allSatisfy { $0 > 0x20 && $0 != 0x7f && !",?[]{}|^$\\".utf8.contains($0) }
        return isPlain && parts.count <= 2 && !parts.contains("")
            ? nil : "is not a pattern; write an endpoint's name, in which * stands for any text, or TENANT/ENDPOINT"
    }

    @Sendable package static func providerID(_ text: String) -> String? {
        TenantRule.id(text) == nil ? nil : "is not a name of 1 to 63 letters, digits, \"-\", \"_\" and \".\""
    }

    @Sendable package static func email(_ text: String) -> String? {
        EmailList.domain(of: text) != nil ? nil : "is not an email address (for example ada@example.com, without wildcards)"
    }

    @Sendable package static func endpoint(_ text: String) -> String? {
        pattern(text) == nil && !text.contains("*") ? nil : "is not an endpoint's name"
    }

    @Sendable package static func target(_ text: String) -> String? {
        text.hasPrefix("/") && !text.hasPrefix("/_piko") && isVisible(text) && !text.contains("#") && text.utf8.count <= 1_024
            ? nil : "is not a path (for example /oauth2/auth)"
    }

    @Sendable package static func publicPath(_ text: String) -> String? {
        let path = text.hasSuffix("/*") ? String(text.dropLast()) : text
        return target(path) == nil && !path.utf8.contains { "*?%;\\".utf8.contains($0) }
            ? nil : "is not a plain path; write /healthz, or /static/* for everything below /static/"
    }

    @Sendable package static func headerName(_ text: String) -> String? {
        let isName = !text.isEmpty && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }
        guard isName else { return "is not a header's name" }
        let name = String(text.lowercased().map { $0 == "_" ? "-" : $0 })
        return ownHeaders.contains(name) || name.hasPrefix("x-piko-") ? "is a header that Piko manages itself" : nil
    }

    @Sendable package static func header(_ text: String) -> String? {
        guard let colon = text.firstIndex(of: ":") else { return "is not a header; write set: {Name: value}" }
        let isLine = text.utf8.count <= 8_192 && text.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7f }
        return headerName(String(text[..<colon])) ?? (isLine ? nil : "is not one line of at most 8,192 bytes")
    }
}
