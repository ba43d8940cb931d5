// Help of commands with many flags: the common ones first, then a group for each part of the configuration.

/// Flags under a title.
struct HelpGroup {
    var title: String
    var flags: [FlagSpec]
}

extension CommandSpec {
    /// The flags as help shows them. A command that names no common flags has one group.
    var helpGroups: [HelpGroup] {
        let flags = flags
        guard !commonFlags.isEmpty else { return [HelpGroup(title: "Flags", flags: flags)] }
        let common = commonFlags.compactMap { name in flags.first { $0.name == name } }
        var groups = [HelpGroup(title: "Common flags", flags: common)]
        for flag in flags where !commonFlags.contains(flag.name) {
            let part = flag.name.contains(".") ? String(flag.name.prefix { $0 != "." }) : ""
            let title = Self.titles[part] ?? Self.otherTitle
            if let index = groups.firstIndex(where: { $0.title == title }) {
                groups[index].flags.append(flag)
            } else {
                groups.append(HelpGroup(title: title, flags: [flag]))
            }
        }
        // What belongs to no part comes last.
        return groups.filter { $0.title != Self.otherTitle } + groups.filter { $0.title == Self.otherTitle }
    }

    private static let otherTitle = "Other flags"

    private static let titles = [
        "proxy": "Clients: the proxy port", "upstream": "Agents: the upstream port", "admin": "Status and metrics: the admin port",
        "cluster": "The cluster", "server": "The process", "reload": "Reloads", "log": "Logs", "config": "The configuration file",
        "connect": "The connection to the server", "metrics": "Metrics", "http-client": "Connections to the service",
        "access-log": "The access log", "acme": "Automatic certificates",
        "tls": "TLS to the service", "health": "Health checks of the service",
        "fleet": "Devices that enrol", "enrol": "A device of a fleet", "control": "A device of a fleet",
        "login": "Logins of visitors (SSO)",
        "api": "The Kubernetes API", "ingress": "Ingresses", "services": "Exposed services",
    ]

    static let commonAgentFlags = ["connect.url", "connect.urls", "connect.token-file", "timeout", "config.path", "log.level"]
    static let commonForwardFlags = ["connect.url", "connect.token-file", "config.path", "log.level"]
}
