// The configuration of the Kubernetes controller: the agent's way to the server, and which objects to expose.

/// What `piko kubernetes` does.
public struct KubernetesConfig: Configuration {
    /// It has no listeners: they come from the cluster.
    public var agent: AgentConfig
    /// The settings that all listeners share.
    public var listener = ListenerConfig()
    /// Empty: the pod's own namespace.
    public var namespaces: [String] = []
    public var className = "piko"
    public var endpointPrefix = ""
    public var allowsExternal = false
    public var servesIngress = true
    /// Empty: the host of the server's URL.
    public var ingressAddress = ""
    /// Empty: the address that Kubernetes gives every pod.
    public var apiURL = ""
    public var accountFolder = "/var/run/secrets/kubernetes.io/serviceaccount"
    public var watchTimeout = Duration.seconds(60)

    /// The value of `namespaces` that stands for the whole cluster.
    public static let allNamespaces = "*"

    public init() {
        agent = AgentConfig()
        // Removing a label must also end the connections that never finish.
        agent.drainTimeout = .seconds(30)
    }

    public static let schema = Schema<KubernetesConfig>(
        ownSettings + Setting.group("", \.agent, agentSettings) + Setting.group("services", \.listener, listenerSettings))

    private static let agentSettings: [Setting<AgentConfig>] = AgentConfig.schema.settings.filter { setting in
        ["connect.", "stream.", "server.", "log.level", "log.subsystems", "grace_period", "reload.drain_timeout", "io_backend"]
            .contains { setting.path.hasPrefix($0) }
    }

    private static let listenerSettings: [Setting<ListenerConfig>] = ListenerConfig.optionSettings.filter {
        $0.path == "timeout" || $0.path.hasPrefix("access_log.")
    }

    private static let ownSettings: [Setting<KubernetesConfig>] = [
        Setting(
            "namespaces", list: \.namespaces, placeholder: "NAME", check: { $0 == allNamespaces ? nil : labelRule($0) }, isGuard: true,
            "The namespaces to watch, or * for all of them. Defaults to the pod's own namespace."),
        Setting(
            "class", \.className, placeholder: "NAME", check: labelRule,
            """
            The Ingress class to serve, and the prefix of the label and the annotations, as in piko/expose. Give each controller in a \
            cluster its own class.
            """),
        Setting(
            "endpoint_prefix", \.endpointPrefix, placeholder: "TEXT", check: prefixRule,
            "Put this in front of every endpoint name, so that several clusters can share a server."),
        Setting(
            "allow_external", \.allowsExternal,
            """
            Also expose ExternalName Services and Services without a selector. Anyone who can create a Service can then expose any \
            address that the controller can reach.
            """),
        Setting("ingress.enabled", \.servesIngress, "Serve Ingresses as well as labelled Services."),
        Setting(
            "ingress.address", \.ingressAddress, placeholder: "HOST", check: hostRule,
            "The server's public name or IP address, for the status of Ingresses. Defaults to the host in connect.url."),
        Setting(
            "api.url", \.apiURL, placeholder: "URL", check: { $0.isEmpty ? nil : Rule.serverURL($0) },
            "The URL of the Kubernetes API. Defaults to the address that Kubernetes gives every pod."),
        Setting(
            "api.account_dir", \.accountFolder, placeholder: "FOLDER",
            "The folder with the service account's files: token, ca.crt and namespace. The token is read for each request."),
        Setting(
            "api.watch_timeout", \.watchTimeout, check: watchRule,
            "How often each watch is renewed. If the network drops a watch silently, changes are delayed by about this long at most."),
    ]

    /// Whether the text is a DNS label in lower case (RFC 1123), as the names of namespaces and Services are.
    public static func isLabel(_ text: String) -> Bool {
        (1...63).contains(text.utf8.count) && !text.hasPrefix("-") && !text.hasSuffix("-")
            && text.utf8.allSatisfy { (97...122).contains($0) || (48...57).contains($0) || $0 == UInt8(ascii: "-") }
    }

    @Sendable private static func labelRule(_ text: String) -> String? {
        isLabel(text) ? nil : "is not a name (up to 63 lower-case letters, digits and hyphens)"
    }

    @Sendable private static func prefixRule(_ text: String) -> String? {
        isLabel(text + "x") && text.utf8.count <= 24 ? nil : "is not a prefix (up to 24 lower-case letters, digits and hyphens)"
    }

    @Sendable private static func hostRule(_ text: String) -> String? {
        text.isEmpty || AddressText.isHost(text) ? nil : "is not a host name or an IP address without a port"
    }

    @Sendable private static func watchRule(_ time: Duration) -> String? {
        time >= .seconds(1) && time <= .seconds(3_600) ? nil : "is not between 1s and 1h"
    }

    public func validate() throws(ConfigError) {
        try agent.validate()
        try listener.accessLog.validate("services.access_log")
        if namespaces.count > 1, namespaces.contains(Self.allNamespaces) {
            throw ConfigError("namespaces: * already includes every namespace; remove the other names")
        }
    }
}
