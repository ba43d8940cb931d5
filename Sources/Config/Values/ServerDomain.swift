// What a server with a domain and its users' programs agree on.

public enum ServerDomain {
    /// The first label of the name at which `piko forward` and other nodes connect.
    public static let clientLabel = "forward"

    @Sendable package static func rule(_ text: String) -> String? {
        if text.isEmpty { return nil }
        let isAddress = text.split(separator: ".").last?.allSatisfy(\.isNumber) == true
        guard TenantRule.domain(text) != nil || isAddress || text.contains("_") else { return nil }
        return "is not a domain; write a name such as piko.example.com, without https://, \"*.\" or a port"
    }
}
