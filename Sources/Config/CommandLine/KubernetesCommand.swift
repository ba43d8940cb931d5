// `piko kubernetes`, which is also the whole command line of `piko-kubernetes`.

extension Commands {
    /// The controller's command.
    public static let kubernetes = CommandSpec(
        name: "kubernetes", summary: "Expose the Services and Ingresses of a Kubernetes cluster.",
        details: """
            Runs in a Kubernetes cluster and exposes its services through a server. It serves each Service with the label \
            piko/expose=true, and each Ingress of the class piko. Like an agent, it only makes outbound connections. Install it with \
            the Helm chart piko-agent.
            """,
        command: .kubernetes, flags: CommonFlags.all + KubernetesConfig.keys.map(FlagSpec.init),
        commonFlags: ["config.path", "connect.url", "connect.token-file", "namespaces", "endpoint-prefix", "log.level"],
        examples: [
            ExampleSpec("piko kubernetes --connect.url https://piko.example.com:8001", "Expose labelled Services of the pod's namespace:"),
            ExampleSpec("piko kubernetes --namespaces shop,billing --endpoint-prefix eu-", "Watch two namespaces, and prefix the names:"),
        ])
}
