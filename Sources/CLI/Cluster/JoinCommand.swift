// `piko server join`: fetches a cluster's keys and settings, and starts this machine's node.

internal import PikoBase
internal import PikoConfig
internal import PikoHelpers
internal import PikoJSON
internal import PikoNodeState
internal import PikoReactor
internal import PikoRecords
internal import PikoServerSettings
internal import PikoText

/// Checks all that it can before it uses the token up.
enum JoinCommand {
    static let usualPort = ServerConfig().cluster.gossip.bindAddress.port

    static let spec = CommandSpec(
        name: "join", summary: "Make this machine a node of a cluster.",
        details: """
            Gets the keys and settings from the node that ran piko server invite-node. With the Debian package, root's command sets up \
            the service. Otherwise the node runs in the foreground, and a plain piko server starts it again later. Flags of piko server \
            become this node's own settings. If the service has already joined with these flags, nothing changes.
            """,
        command: .serverJoin, arguments: [ArgumentSpec(name: "ADDRESS", help: "The inviting node, as invite-node printed it.")],
        flags: [
            FlagSpec(name: "token", placeholder: "TOKEN", help: "The token. Without this flag, it is read from standard input."),
            ClusterCommands.address, ChangeOutput.flag,
        ] + ServerConfig.keys.map(FlagSpec.init), commonFlags: ["token", "address", "server.state-dir", ChangeOutput.flag.name],
        examples: [ExampleSpec("piko server join 10.0.0.1 --token TOKEN", "Run the line that invite-node printed:")])

    static func run(_ invocation: Invocation) throws(CommandFailure) -> String {
        let target = invocation.arguments[0]
        guard let (host, port) = AddressText.split(target, defaultPort: usualPort) else {
            throw CommandFailure("piko: \"\(VisibleText.escaping(target))\" is not an address (for example 10.0.0.1 or 10.0.0.1:8003)")
        }
        if RepeatedJoin.isMember(with: host, port: port, invocation) {
            return ChangeOutput(invocation).result("This machine is already a member of that cluster.\n", changed: false)
        }
        let install = try NodeInstall(invocation)
        guard let text = ClusterCommands.value("token", invocation) ?? Console.readSecret(prompt: "Token: ", bytesMax: 1_024) else {
            throw CommandFailure("piko: \(Console.hiddenPromptAdvice)")
        }
        guard let token = JoinToken(text: trimmed(text)) else {
            throw CommandFailure("piko: the token is incomplete or mistyped; copy all of it from piko server invite-node")
        }
        guard let peer = try Questioner().resolve(host, port).first else { throw CommandFailure("piko: \(host) has no address") }
        let address = try ownAddress(ClusterCommands.value("address", invocation) ?? "", towards: peer, isFree: !install.isService)
        let (answer, warnings) = try redeem(token, at: peer, as: address, invocation)
        do throws(CommandFailure) {
            let settings = try ConfigurationFile.reporting { () throws(ConfigError) in try SharedKeys.bundle(answer["settings"]) }
            let proxy = ClusterCommands.value("proxy.bind-addr", invocation) ?? settings.values["proxy.bind_addr"]
            let id = (ClusterCommands.value("cluster.node-id-prefix", invocation) ?? "") + Hex.encode(Random.bytes(4))
            var node = address.settings(nodeID: id, proxy: proxy)
            node.texts["cluster.join"] = answer["peers"]?.allStrings
            var files = settings.stateFiles(as: StoredSettings.sharedName)
            for name in JoinToken.tokenKeyNames + [StoredSettings.clusterKeyName, RecordsKey.fileName] {
                files[name] = answer["keys"]?[name]?.base64Bytes
            }
            files[StoredSettings.nodeName] = node.yaml
            let isNamed = ClusterCommands.value("cluster.gossip.bind-addr", invocation) != nil
            files[NodeAddress.Origin.fileName] = (isNamed ? .named : address.origin).bytes
            let domain = settings.values["server.domain"]
            var note = "This machine is a node of \(domain). Add its public address to the DNS records \(domain) and *.\(domain).\n"
            for port in ["proxy", "upstream"] where ClusterCommands.value("\(port).bind-addr", invocation) == nil {
                guard case let shared = settings.values["\(port).bind_addr"], shared.hasPrefix(":") else { continue }
                note += "Warning: this node listens on all of its addresses (\(shared)), even if other nodes use only one. "
                note += "To choose one, set this node's own \(port).bind_addr.\n"
            }
            return try install.start(files: files, note: note + warnings)
        } catch {
            throw CommandFailure("\(error.message)\nThe token is used now. Get a new one with piko server invite-node.")
        }
    }

    /// Tests the way between the machines, and then trades the token for the cluster's keys and settings.
    private static func redeem(
        _ token: JoinToken, at peer: SocketAddress, as address: NodeAddress, _ invocation: Invocation
    ) throws(CommandFailure) -> (answer: JSONValue, warnings: String) {
        func ask(_ step: PortKnock.Step?, _ details: JSONValue = .null) throws(CommandFailure) -> JSONValue {
            let request = details.updating(fields: [
                "time": .count(SystemClock.unixNanoseconds / 1_000_000_000), "address": .string(address.advertised.description),
                "flags": JSONValue(strings: invocation.flags.map(\.name)), "step": step.map { .string($0.rawValue) },
            ])
            return try GuestCall.ask(peer, token, request)
        }
        let plan = try ask(.plan)
        try JoinTrial(plan: plan, own: address).run(invocation, peer: peer) { details throws(CommandFailure) in try ask(.knock, details) }
        let trials = MemberTrials(own: address, invocation: invocation)
        let warnings = try trials.warnings(about: plan["members"]?.array ?? []) { step, details throws(CommandFailure) in
            try ask(step, details)
        }
        return (try ask(nil), warnings)
    }

    /// `isFree`: whether no server of ours may hold the port.
    private static func ownAddress(_ text: String, towards peer: SocketAddress, isFree: Bool) throws(CommandFailure) -> NodeAddress {
        guard var usual = NodeAddress.routed(towards: [peer]) else {
            throw CommandFailure("piko: this machine has no route to \(peer); invite-node --address chooses another address")
        }
        usual.port = peer.port
        let address = try ConfigurationFile.reporting { () throws(ConfigError) in
            try NodeAddress(text, usual: usual, machine: SocketAddress.ofMachine)
        }
        do throws(SystemError) {
            if isFree { _ = try Listener.bind(address.bound) }
        } catch {
            throw CommandFailure("piko: cannot open the gossip port \(address.bound): \(error); choose another with --address IP:PORT")
        }
        return address
    }
}
