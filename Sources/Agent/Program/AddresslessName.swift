// Finds endpoint names such as ci-v1.2. A server with a domain accepts them, but no host name leads to them.

internal import PikoBase
internal import PikoConfig
internal import PikoReactor
internal import PikoText
internal import PikoTunnels

enum AddresslessName {
    static let advice = "use at most 63 letters, digits and \"-\""

    /// `watch`: the agent's only listener, once it has connected.
    static func applies(to watch: ListenerWatch, _ config: AgentConfig) -> Bool {
        let name = watch.endpoint
        guard watch.isHTTP, config.listeners.allSatisfy(\.claims.hosts.isEmpty), !isLabel(name) else { return false }
        if let url = watch.clientURL { return url.contains("://\(name).") }
        return hasDomain(config.connect)
    }

    private static func isLabel(_ name: String) -> Bool {
        let host = name + ".example"
        return DomainName.normalised(host) != nil && DomainName.parent(host) == "example"
    }

    /// A server does not say so. But only one with a domain makes invites, and its agents usually come to port 443.
    private static func hasDomain(_ connect: AgentConfig.Connect) -> Bool {
        if connect.servers.first?.port == 443 { return true }
        guard FileContents.isFileOrNothing(connect.token.file), let token = try? connect.token.read() else { return false }
        return Invite(token: token) != nil
    }
}
