// What a unit would serve, where, and behind which guards. It comes from the unit's files, so the share need not be running.

internal import PikoConfig
internal import PikoReactor

/// The listeners of one share.
struct ShareOffer {
    private let listeners: [ListenerConfig]
    /// Nil if the login can't be read. The share may then use any server.
    private let servers: Set<String>?
    private let tenant: String
    /// The random end of a generated name. A token may change how the name begins.
    private var generatedEnd: String?

    /// Nil if the share could not start, or would get its user's first generated name.
    init?(_ unit: StoredUnit) {
        var environment = unit.environment
        environment["HOME"] = HomeFolders.home(ofUser: unit.user)
        let home = HomeFolder(environment)
        guard case .run(var command)? = try? CommandLineParser(Commands.agentProgram).parse(unit.words, home: home) else { return nil }
        command.flags += ShareUnit.secrets(in: environment) ?? []

        if var service = command.arguments.last {
            if (try? ServiceAddress(settingText: service)) == nil {
                let folder = unit.absolute(service)
                service = ProgramEnvironment.realPath(folder) ?? folder
                // A folder has no address until its share runs.
                command.arguments[command.arguments.count - 1] = "80"
            }
            if command.arguments.count == 1 {
                guard let state = UserFolder.state.path(environment),
                    let seed = try? unit.read("\(state)/\(GeneratedName.seedFile)", bytesMax: ConfigFile.bytesMax)
                else { return nil }
                let name = GeneratedName.name(seed: seed, service: service, sharedBy: command)
                command.arguments.insert(name, at: 0)
                generatedEnd = String(name.drop { $0 != "-" }.dropFirst())
            }
        }

        let withLogin = FileAccess.asOwner(of: environment["HOME"] ?? "/") { try? Profile.apply(to: command, environment: environment) }
        let file = try? AgentConfig.file(command, unit.read)
        guard var config = try? AgentConfig(withLogin ?? command, file: file, environment: environment) else { return nil }
        // A guard still counts while its file is missing.
        try? config.readFiles(unit.read)
        listeners = config.listeners
        servers = withLogin == nil ? nil : Set(config.connect.servers.map { "\($0.host.lowercased()):\($0.port)\($0.pathPrefix)" })
        tenant = config.connect.token.tenantID
    }

    /// Whether both serve an endpoint at one server with different guards. Visitors could then get in through either share.
    func conflicts(with other: ShareOffer) -> Bool {
        if let servers, let others = other.servers, servers.isDisjoint(with: others) || tenant != other.tenant { return false }
        return listeners.contains { own in
            other.listeners.contains { isSameEndpoint(own, $0, of: other) && !Self.haveSameGuards(own, $0) }
        }
    }

    private func isSameEndpoint(_ own: ListenerConfig, _ theirs: ListenerConfig, of other: ShareOffer) -> Bool {
        guard let end = generatedEnd ?? other.generatedEnd else { return own.endpointID == theirs.endpointID }
        return own.endpointID.hasSuffix(end) && theirs.endpointID.hasSuffix(end)
    }

    private static func haveSameGuards(_ one: ListenerConfig, _ other: ListenerConfig) -> Bool {
        guard ListenerGuards(one) == ListenerGuards(other) else { return false }
        return one.rules.webhook == other.rules.webhook && one.rules.webhookSecret == other.rules.webhookSecret
    }
}

extension StoredUnit {
    fileprivate func absolute(_ path: String) -> String { path.hasPrefix("/") ? path : folder + path }

    /// Root itself may have no access to a home folder on a file server.
    fileprivate func read(_ path: String, bytesMax: Int) throws(SystemError) -> [UInt8] {
        let file = absolute(path)
        if let bytes = try? FileContents.readFile(file, bytesMax: bytesMax) { return bytes }
        return try FileAccess.asOwner(of: HomeFolders.home(ofUser: user) ?? "/") { () throws(SystemError) in
            try FileContents.readFile(file, bytesMax: bytesMax)
        }
    }
}
