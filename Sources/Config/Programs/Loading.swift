// From an invocation, and the file that it names, to the configuration. The program says how a file is read; only its bytes
// come in.

extension Configuration {
    /// The configuration that the invocation asks for, with the file that it names, if it names one, read by `read` (path,
    /// most bytes). One place for all programs, so that each says the same about a file that can't be read.
    public init<Failure: Error>(
        _ invocation: Invocation, environment: [String: String],
        read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) {
        try self.init(invocation, environment: environment, read: read, beforeFiles: { _ in })
    }

    /// The same. `beforeFiles` sees the settings before the files that they name are read, and may create those files.
    /// The invocation's file and flags win over the `stored` files, and each of those wins over the ones before it.
    public init<Failure: Error>(
        _ invocation: Invocation, stored: [ConfigFile] = [], environment: [String: String],
        read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8], beforeFiles: (Self) throws(ConfigError) -> Void
    ) throws(ConfigError) {
        try self.init(invocation, stored: stored, file: try Self.file(invocation, read), environment: environment)
        try beforeFiles(self)
        try readFiles(read)
        try judgeFiles(isStrict: !invocation.tolerates)
        try validate()
    }

    /// The file that the invocation names.
    package static func file<Failure: Error>(
        _ invocation: Invocation, _ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) -> ConfigFile? {
        guard let path = invocation.configPath else { return nil }
        do throws(Failure) {
            return ConfigFile(name: path, bytes: try read(path, ConfigFile.bytesMax))
        } catch {
            throw ConfigError("--config.path: \(error)")
        }
    }

    /// The configuration that the invocation asks for: defaults, then the file, then flags, then the command's arguments.
    /// `file` is the one that `invocation.configPath` names, if it names one.
    public init(
        _ invocation: Invocation, stored: [ConfigFile] = [], file: ConfigFile?, environment: [String: String]
    ) throws(ConfigError) {
        self.init()
        let (findings, given) = try applyAll(invocation, stored: stored, file: file, environment: environment)
        var tolerated = findings.tolerated + Self.mistakes(completing: invocation)
        do throws(ConfigError) {
            try deriveDefaults(GivenSettings(paths: given, environment: environment))
        } catch {
            throw findings.placed(error)
        }
        for var mistake in mistakes where !tolerated.contains(where: { $0.isEmptyGuard && $0.concerns(mistake.key) }) {
            mistake.message = findings.placed(ConfigError(mistake.message)).message
            tolerated.append(mistake)
        }
        if let first = tolerated.first, !invocation.tolerates { throw ConfigError(first.message) }
        tolerate(tolerated)
        try complete(invocation)
        do throws(ConfigError) {
            try validate()
        } catch {
            throw findings.placed(error)
        }
    }
}

extension Configuration {
    /// What the files and flags say, without derived defaults and checks across keys. `paths` has the keys and sections that they name.
    package static func given(
        _ invocation: Invocation, stored: [ConfigFile], file: ConfigFile?, environment: [String: String]
    ) throws(ConfigError) -> (value: Self, paths: Set<String>) {
        var value = Self()
        let (findings, paths) = try value.applyAll(invocation, stored: stored, file: file, environment: environment, keepsPlaceholders: true)
        if let first = findings.tolerated.first, !invocation.tolerates { throw ConfigError(first.message) }
        return (value, paths)
    }

    private mutating func applyAll(
        _ invocation: Invocation, stored: [ConfigFile], file: ConfigFile?, environment: [String: String], keepsPlaceholders: Bool = false
    ) throws(ConfigError) -> (FileFindings, given: Set<String>) {
        var lower: [FileFindings] = []
        for file in stored { lower.append(try apply(file.normalised, home: HomeFolder(), keepsPlaceholders: keepsPlaceholders)) }
        var findings = try apply(invocation, file: file, environment: environment, keepsPlaceholders: keepsPlaceholders)
        findings.tolerated += lower.flatMap(\.tolerated)
        let effective = Self.effective(invocation.flags, Self.schema.settings)
        findings.yield(to: effective, Self.schema.settings)
        findings.tolerated += try Self.apply(invocation.flags, Self.schema.settings, to: &self, keepsPlaceholders: keepsPlaceholders)
        let flags = Set(effective.map(\.name))
        let inFiles = Set((lower + [findings]).flatMap(\.places.keys))
        return (findings, inFiles.union(Self.schema.settings.filter { flags.contains($0.flag) }.map(\.path)))
    }

    /// Takes what the file says, if there is one. Returns what else is known of it.
    fileprivate mutating func apply(
        _ invocation: Invocation, file: ConfigFile?, environment: [String: String], keepsPlaceholders: Bool = false
    ) throws(ConfigError) -> FileFindings {
        guard let file = file?.normalised else { return FileFindings() }
        let text = invocation.expandsEnvironment ? try EnvironmentExpansion.expand(file, environment: environment) : file
        let isPatch = invocation.command == .serverApply
        var findings = try apply(text, home: HomeFolder(environment), keepsPlaceholders: keepsPlaceholders, nullRemoves: isPatch)
        findings.tolerated += findings.emptyAllowLists
        return findings
    }
}

/// A configuration, and what its file alone says: a program that reads its file again compares them.
public struct LoadedConfiguration<Value: Configuration>: Sendable {
    public let value: Value
    /// Mistakes that the program starts with.
    public let tolerated: [ToleratedError]
    /// Defaults and the file, without flags. Also without lists, which no flag can fix.
    private let file: Value
    private let flags: Set<String>

    /// Reads the file that the invocation names, if it names one; the rest is as for the configuration.
    public init<Failure: Error>(
        _ invocation: Invocation, environment: [String: String],
        read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) {
        let bytes = try Value.file(invocation, read)
        var value = try Value(invocation, file: bytes, environment: environment)
        try value.readFiles(read)
        try value.validate()
        self.value = value
        var file = Value()
        var findings = try file.apply(invocation, file: bytes, environment: environment)
        let effective = Value.effective(invocation.flags, Value.schema.settings)
        findings.yield(to: effective, Value.schema.settings)
        let mistakes = file.mistakes.map { ToleratedError($0.key, findings.placed(ConfigError($0.message)).message) }
        for list in Value.schema.lists { list.removeAll(&file) }
        self.file = file
        flags = Set(effective.map(\.name))
        var flagged = Value()
        findings.tolerated += Value.mistakes(completing: invocation)
        tolerated = try findings.tolerated + Value.apply(invocation.flags, Value.schema.settings, to: &flagged) + mistakes
    }

    /// Keys of which the file says something else than it did `before`, to no effect, because a flag fixes them.
    public func keysFixedByFlags(since before: LoadedConfiguration) -> [String] {
        Value.schema.settings.filter { flags.contains($0.flag) && $0.texts(file) != $0.texts(before.file) }.map(\.path)
    }
}

extension AgentConfig {
    /// Placeholders in the secret flags of the one listener. `complete` reports any other error in them.
    public static func mistakes(completing invocation: Invocation) -> [ToleratedError] {
        guard invocation.command == .agentHTTP || invocation.command == .agentDiagnoseHTTP else { return [] }
        var listener = ListenerConfig()
        return (try? apply(invocation.flags, ListenerConfig.optionSettings.filter(\.isSecret), to: &listener)) ?? []
    }

    /// Makes the one listener that `agent http` and `agent tcp` have, or checks that the file named some.
    public mutating func complete(_ invocation: Invocation) throws(ConfigError) {
        switch invocation.command {
        case .agentHTTP, .agentTCP, .agentDiagnoseHTTP, .agentDiagnoseTCP:
            let isTCP = invocation.command == .agentTCP || invocation.command == .agentDiagnoseTCP
            var listener = ListenerConfig()
            listener.protocol = invocation.isUDP ? .udp : invocation.path.last == "tls" ? .tls : isTCP ? .tcp : .http
            try ListenerConfig.assign("endpoint_id", "ENDPOINT", invocation.arguments[0], to: &listener)
            try ListenerConfig.assign("addr", "ADDR", invocation.arguments[1], to: &listener)
            let settings = isTCP ? ListenerConfig.tcpOptionSettings : ListenerConfig.optionSettings
            if let empty = try Self.apply(invocation.flags, settings, to: &listener).first(where: \.isEmptyGuard) { throw ConfigError(empty.message) }
            listener.claims.demandsGuards = invocation.isShort
            listeners = [listener]
        // The token and the way to the server can be checked without a listener.
        case .agentDiagnose where invocation.configPath == nil && invocation.flags.contains(where: { $0.name == "connect.url" }): break
        default:
            if listeners.isEmpty {
                if let path = invocation.configPath { throw ConfigError("\(path): no listeners configured; add them under the key listeners") }
                let commands = invocation.command == .agentDiagnose ? "agent diagnose http or agent diagnose tcp" : "agent http or agent tcp"
                throw ConfigError("no listeners configured; name a file with --config.path, or use \(commands)")
            }
        }
    }
}

extension ForwardConfig {
    /// Makes the one port that `forward tcp` has, or checks that the file named some.
    public mutating func complete(_ invocation: Invocation) throws(ConfigError) {
        switch invocation.command {
        case .forwardTCP:
            if try completeStdio(invocation) { return }
            var port = Port()
            if invocation.isUDP { port.protocol = .udp }
            try Port.assign("addr", "ADDR", invocation.arguments[0], to: &port)
            try Port.assign("endpoint_id", "ENDPOINT", invocation.arguments[1], to: &port)
            ports = [port]
        default:
            if ports.isEmpty {
                if let path = invocation.configPath { throw ConfigError("\(path): no ports configured; add them under the key ports") }
                throw ConfigError("no ports configured; name a file with --config.path, or use forward tcp")
            }
        }
    }
}

/// An element of a list that a command can also make from its arguments.
protocol ArgumentElement {
    static var settings: [Setting<Self>] { get }
}

extension ArgumentElement {
    /// Sets a key from the argument with the name.
    static func assign(
        _ path: String, _ argument: String, _ text: String, to element: inout Self
    ) throws(ConfigError) {
        guard let setting = settings.first(where: { $0.path == path }) else { preconditionFailure("no key \(path)") }
        do throws(SettingError) {
            try setting.assign(&element, text)
        } catch {
            throw ConfigError("\(argument): \"\(text)\" \(error.message)")
        }
    }
}

extension ListenerConfig: ArgumentElement {}
extension ForwardConfig.Port: ArgumentElement {}
