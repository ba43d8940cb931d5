// `piko server check`: reads a configuration as the server would, and prints what would run.
internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoHelperJobs
internal import PikoHelpers
internal import PikoNodeState
internal import PikoOwners
internal import PikoReactor
internal import PikoServerSettings

enum ServerCheck {
    /// The effective configuration as YAML, with what its automatic values come to on this machine.
    static func run(_ invocation: Invocation, environment: [String: String]) throws(CommandFailure) -> String {
        do throws(CommandFailure) {
            return try describe(invocation, environment)
        } catch {
            var lines = error.message.split(separator: "\n").map(String.init)
            for line in findings(invocation, environment) where !lines.contains(line) { lines.append(line) }
            throw CommandFailure(lines.joined(separator: "\n"))
        }
    }

    /// Reads the settings as a start would, which goes on after most mistakes. So one run names them all.
    private static func findings(_ invocation: Invocation, _ environment: [String: String]) -> [String] {
        var start = invocation
        start.command = .serverRun
        guard FileContents.isFileOrNothing(invocation.configPath ?? ""),
            var config = try? ConfigurationFile.load(ServerConfig.self, start, environment: environment)
        else { return [] }
        var lines = config.tolerated.map { ConfigError($0.message).description }
        do throws(CommandFailure) {
            config = try readTenants(config, environment, expands: invocation.expandsEnvironment)
        } catch {
            lines += error.message.split(separator: "\n").map(String.init)
        }
        return lines + guardProblems(config, OwnerFiles(folder: config.server.stateFolder(environment: environment)).owners)
    }

    private static func guardProblems(_ config: ServerConfig, _ owners: StoredOwners) -> [String] {
        var whole = config
        // A file and a record of one name are the same tenant.
        let names = Set(config.upstream.tenants.map(\.id))
        whole.upstream.tenants += owners.tenants.filter { !names.contains($0.id) }
        return whole.guardProblems.map { "Warning: \(VisibleText.escaping($0))" }
    }

    private static func describe(_ invocation: Invocation, _ environment: [String: String]) throws(CommandFailure) -> String {
        let config = try ConfigurationFile.load(ServerConfig.self, invocation, environment: environment)
        try ConfigurationFile.reporting { () throws(ConfigError) in try config.refuseUnmovedTenants() }
        let noteOnState = try checkStateFolder(config, invocation, environment)
        let tenants = try readTenants(config, environment, expands: invocation.expandsEnvironment)
        let owners = OwnerFiles(folder: config.server.stateFolder(environment: environment)).owners
        let overlaps = OwnerMap.mistakes(of: config, beside: owners.index.held)
        guard overlaps.isEmpty else { throw CommandFailure(overlaps.map { ConfigError($0).description }.joined(separator: "\n")) }
        let folder = config.server.stateFolder(environment: environment)
        if let problem = FolderFormat.problem(of: folder) { throw CommandFailure(ConfigError(problem).description) }
        // A folder that this user can't enter gets a warning below.
        let accessProblem = StateFolderAccess.problem(of: folder)
        if accessProblem == nil {
            try ConfigurationFile.reporting { () throws(ConfigError) in try AppliedGuards.check(config, stateFolder: folder) }
        }
        try checkFiles(config)
        try checkKeys(config)
        var text = "# The configuration is valid. The server would run with these settings:\n"
        if let noteOnState { text += "# Note: \(noteOnState)\n" }
        if let accessProblem { text += "# Warning: \(VisibleText.escaping(accessProblem))\n" }
        if !config.upstream.tenantsFolder.isEmpty {
            text += "# upstream.tenants_dir: has \(tenants.upstream.tenants.count - config.upstream.tenants.count) valid tenants\n"
            for name in ((try? FileContents.names(in: config.upstream.tenantsFolder)) ?? []).filter(TenantFile.isMisnamed) {
                text += "# Warning: upstream.tenants_dir: \(VisibleText.escaping(name)) is ignored; a tenant's file is named NAME.yaml\n"
            }
        }
        for conflict in owners.conflicts(with: tenants) { text += "# Warning: \(VisibleText.escaping(conflict))\n" }
        for warning in tenants.warnings { text += "# Warning: \(VisibleText.escaping("\(warning.key): \(warning.message)"))\n" }
        for line in guardProblems(tenants, owners) { text += "# \(line)\n" }
        for overlap in FirstMatchList.all(in: tenants).compactMap(\.overlap) {
            text += "# Note: \(VisibleText.escaping("\(overlap.key): a reload refuses any change of this list while \(overlap.text)"))\n"
        }
        if let note = RulesConfig.noteOnTenants(config) { text += "# Note: \(VisibleText.escaping(note))\n" }
        let client = (try? FileContents.readFile(config.proxy.nodeTLS.certificate, bytesMax: 1 << 20)) ?? []
        if !CertificateFacts.read(client).allSatisfy(\.servesClients) {
            text += "# Warning: proxy.tls.client.cert: lacks the usage clientAuth; \(CertificateFacts.clientAdvice)\n"
        }
        text += YAML.write(config.yaml)
        if config.server.workers == 0 {
            text += "# server.workers: 0 means \(System.processorCount) here, one for each processor\n"
        }
        if config.server.controlSocket.isEmpty {
            let paths = ControlSocketPath.candidates(environment: environment, userID: ProgramEnvironment.userIdentifier)
            text += "# server.control_socket: by default \(paths.joined(separator: ", else "))\n"
        }
        return text
    }
}

extension ServerCheck {
    /// A mistyped flag would leave out the node's stored settings and owners. With a domain, a folder from the file or the default
    /// one only gets a note, because the first start creates it.
    private static func checkStateFolder(
        _ config: ServerConfig, _ invocation: Invocation, _ environment: [String: String]
    ) throws(CommandFailure) -> String? {
        try ConfigurationFile.reporting { () throws(ConfigError) in try StateFolderAccess.requireFolder(of: config, environment) }
        let folder = config.server.stateFolder
        guard !folder.isEmpty, FileAccess.isMissing(folder) else { return nil }
        let finding = "\(VisibleText.escaping(folder)) does not exist"
        if invocation.flags.contains(where: { $0.name == "server.state-dir" }) {
            throw CommandFailure("piko: --server.state-dir: \(finding); correct the path, or create the folder if this is a new server")
        }
        return "server.state_dir: \(finding), so this check is for a new server without stored settings or users"
    }

    /// The configuration with the tenants of its folder. Lists every file with an error.
    static func readTenants(_ config: ServerConfig, _ environment: [String: String], expands: Bool) throws(CommandFailure) -> ServerConfig {
        let folder = config.upstream.tenantsFolder
        if folder.isEmpty { return config }
        var whole = TenantSet(config)
        var errors: [String] = []
        var (tenants, broken) = ([String: TenantConfig](), [String: Set<String>]())
        let home = HomeFolder(environment)
        let variables = expands ? environment : nil
        do throws(SystemError) {
            for name in try FileContents.names(in: folder) {
                guard let id = TenantFile.tenant(of: name) else { continue }
                let path = "\(folder)/\(name)"
                do throws(ConfigError) {
                    let tenant = try TenantFile.read(path, tenant: id, environment: variables, home: home, FileContents.readFile)
                    try config.check(tenant, path)
                    let mistakes = RuleMistakes(tenant.endpoints, prefix: "\(path): ", config).errors
                    if let first = mistakes.first { throw ConfigError(first.message) }
                    try checkKeys(of: tenant.auth, "\(path): auth")
                    try checkKeys(of: tenant.proxyAuth, "\(path): proxy_auth")
                    tenants[name] = tenant
                } catch {
                    errors.append(error.description)
                    broken[name] = []
                }
            }
        } catch {
            throw CommandFailure(ConfigError("upstream.tenants_dir: \(error)").description)
        }
        let state = config.server.stateFolder(environment: environment)
        let record = state.isEmpty ? nil : try? FileContents.readFile("\(state)/\(TenantFileLedger.fileName)", bytesMax: 1 << 28)
        var owners = TenantFileLedger(record: record ?? [])
        let refusals = owners.judge(tenants, broken: broken, config)
        let held = OwnerFiles(folder: state).owners.heldNames(tenants: tenants.values + config.upstream.tenants, recorded: owners, config)
        for (name, var tenant) in tenants.sorted(by: { $0.key < $1.key }) {
            errors += owners.withhold({ held }, from: &tenant, in: name, config).map { ConfigError("\(folder)/\(name): \($0)").description }
            if let problem = whole.add(tenant, "\(folder)/\(name)", refused: refusals[name] ?? []).problem { errors.append(ConfigError(problem).description) }
        }
        errors += whole.mistakes.map { ConfigError($0.message).description }
        guard errors.isEmpty else { throw CommandFailure(errors.joined(separator: "\n")) }
        return whole.config
    }

    /// Whether the files of TLS can be used.
    static func checkFiles(_ config: ServerConfig) throws(CommandFailure) {
        do throws(TLSFileError) {
            // The server creates this certificate when it starts.
            let unmade = LocalCertificate(of: config).flatMap { FileAccess.isMissing($0.file) ? $0.file : nil }
            let own = PortSettings.table(config).map { ("\($0.kind).tls", $0.tls) }
            for (setting, tls) in own + config.proxy.ports.withTLS.map({ ($0.setting, $0.tls) }) where tls.isEnabled {
                let pairs = tls.pairs.filter { $0.certificate != unmade }.map { TLSFilePair(certificate: $0.certificate, key: $0.key) }
                _ = try TLSServerFiles(setting: setting, pairs: pairs, clientAuthorities: tls.clientAuthorities).read(FileContents.read)
            }
            _ = try TLSClientFiles("proxy.tls.client", config.proxy.nodeTLS).read(FileContents.read)
        } catch {
            throw CommandFailure("config: \(error.description)")
        }
    }
}

extension ServerCheck {
    /// Whether the keys for tokens are such keys.
    static func checkKeys(_ config: ServerConfig) throws(CommandFailure) {
        do throws(ConfigError) {
            for (path, auth) in config.tokenSettings { try checkKeys(of: auth, path) }
        } catch {
            throw CommandFailure(error.description)
        }
    }

    private static func checkKeys(of auth: AuthConfig, _ path: String) throws(ConfigError) {
        for key in auth.keys(path) where key.kind != .secret {
            do throws(KeyError) {
                let kind = try VerificationKey(pem: Array(key.text.utf8)).kind
                guard key.kind == .rsa ? kind == .rsa : [.p256, .p384, .p521].contains(kind) else { throw .unsupported }
            } catch {
                throw ConfigError("\(key.source): \(error.text)")
            }
        }
        if let file = auth.jwks.filePath { try checkKeySet(file, "\(path).jwks.endpoint") }
    }
}

extension ServerCheck {
    private static func checkKeySet(_ file: String, _ setting: String) throws(ConfigError) {
        let reason: String
        do {
            let bytes = try FileContents.readFile(file, bytesMax: KeyDocument.bytesMax)
            _ = try KeyDocument(bytes.span, from: .file)
            return
        } catch {
            reason = (error as? KeyDocument.Problem).map { "\(file): \($0.text)" } ?? "\(error)"
        }
        throw ConfigError("\(setting): \(reason)")
    }
}

extension TLSClientFiles {
    /// The files that the keys name.
    init(_ setting: String, _ tls: ClientTLS) {
        self.init(
            setting: setting,
            pair: tls.certificate.isEmpty ? nil : TLSFilePair(certificate: tls.certificate, key: tls.key),
            rootAuthorities: tls.rootAuthorities, trustsEveryone: tls.skipsVerification)
    }
}

/// Reading the configuration file that an invocation names.
enum ConfigurationFile {
    static func load<Value: Configuration>(
        _ type: Value.Type, _ invocation: Invocation, environment: [String: String]
    ) throws(CommandFailure) -> Value {
        // A server with a domain creates some files when it starts. Other commands must neither create nor miss them.
        var standIns: [String: [UInt8]] = [:]
        func read(_ path: String, bytesMax: Int) throws(SystemError) -> [UInt8] {
            if let bytes = standIns[path] { return bytes }
            return try FileContents.read(path, bytesMax: bytesMax)
        }
        return try reporting { () throws(ConfigError) in
            guard type == ServerConfig.self else { return try Value(invocation, environment: environment, read: read) }
            let config = try StoredSettings(invocation, environment: environment).load(read: read) { config in
                for (path, kind) in DomainFiles.used(by: config) where FileAccess.isMissing(path) {
                    standIns[path] = Array((kind == .revocations ? DomainFiles.emptyRevocations : TokenCommand.makeSecret()).utf8)
                }
            }
            guard let value = config as? Value else { preconditionFailure("the type is ServerConfig") }
            return value
        }
    }

    static func reporting<Value>(_ body: () throws(ConfigError) -> Value) throws(CommandFailure) -> Value {
        do {
            return try body()
        } catch {
            throw CommandFailure(error.description)
        }
    }
}
