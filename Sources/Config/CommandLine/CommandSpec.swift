// What a command is: its words, flags, arguments and help. A tree of these describes each program; the parser and the help
// text know nothing else.

/// Every command that does something, named by what it does.
public enum Command: Equatable, Sendable {
    /// `piko server`
    case serverRun
    /// `piko server check`
    case serverCheck
    /// `piko server diagnose`
    case serverDiagnose
    /// `piko server info`
    case serverInfo
    /// `piko server reload`
    case serverReload
    /// `piko server upgrade`
    case serverUpgrade
    /// `piko server drain`
    case serverDrain
    case serverDisconnect
    /// `piko server setup`
    case serverSetup
    case serverInviteNode, serverJoin, serverApply, serverNewKeys, serverRecordsKey, serverBackup, serverRestore
    /// `piko users …`, `piko tenants …`, `piko server admin-key` and `piko server ui`
    case manage
    /// `piko login URL`
    case login
    /// `piko logout`
    case logout
    /// `piko status`
    case status
    /// `piko connect NAME PORT`
    case connect
    /// `piko service …`
    case serviceInstall, serviceList, serviceRemove, serviceRun
    /// `piko server status`
    case serverStatus
    /// `piko server release`
    case serverRelease
    case serverCertificates
    /// `piko server status routes`
    case serverStatusRoutes
    /// `piko server status upstream endpoints`
    case serverStatusUpstreamEndpoints
    /// `piko server status endpoints`
    case serverStatusEndpoints
    /// `piko server status failures`
    case serverStatusFailures
    /// `piko server status problems`
    case serverStatusProblems
    /// `piko server status node`
    case serverStatusNode
    /// `piko server status workers`
    case serverStatusWorkers
    /// `piko server status ports`
    case serverStatusPorts
    /// `piko server status upstream tunnels`
    case serverStatusUpstreamTunnels
    /// `piko server status upstream traffic`
    case serverStatusUpstreamTraffic
    /// `piko server status cluster summary`
    case serverStatusClusterSummary
    /// `piko server usage`
    case serverUsage
    /// `piko server status cluster nodes`
    case serverStatusClusterNodes
    /// `piko server status cluster node NODE`
    case serverStatusClusterNode
    /// `piko server status gossip nodes`
    case serverStatusGossipNodes
    /// `piko server status gossip node NODE`
    case serverStatusGossipNode
    /// `piko agent start`
    case agentStart
    /// `piko agent http ENDPOINT ADDR`
    case agentHTTP
    /// `piko agent tcp ENDPOINT ADDR` and `piko agent tls ENDPOINT ADDR`
    case agentTCP
    /// `piko agent check`
    case agentCheck
    /// `piko agent requests`
    case agentRequests
    /// `piko agent replay ID`
    case agentReplay
    /// `piko agent password USER`
    case agentPassword
    case agentReload
    case agentUpgrade
    case agentStop
    /// `piko agent diagnose`
    case agentDiagnose
    /// `piko agent diagnose http ENDPOINT ADDR`
    case agentDiagnoseHTTP
    /// `piko agent diagnose tcp ENDPOINT ADDR`
    case agentDiagnoseTCP
    /// `piko forward check`
    case forwardCheck
    /// `piko forward start`
    case forwardStart
    /// `piko forward tcp ADDR ENDPOINT`, and `piko forward ADDR ENDPOINT`
    case forwardTCP
    /// `piko kubernetes`
    case kubernetes
    /// `piko bench http`
    case benchHTTP
    /// `piko test cluster`
    case testCluster
    /// `piko token create`
    case tokenCreate
    /// `piko token inspect`
    case tokenInspect
    /// `piko token key`
    case tokenKey
    /// `piko fleet …`
    case fleetKey, fleetList, fleetShow, fleetDiagnose, fleetApply, fleetForget
    /// `piko completion SHELL`
    case completion
    /// `piko man PAGE`
    case manual
    /// `piko version`
    case version
}

/// A flag that a command takes.
public struct FlagSpec: Equatable, Sendable {
    /// The name without dashes.
    public var name: String
    /// What help calls the value.
    public var placeholder: String
    /// Whether it is true when given without a value.
    public var isTruth: Bool
    /// Whether it may be given several times, or with commas.
    public var isList: Bool
    /// The default as help shows it; empty when there is nothing to show.
    public var defaultText: String
    public var help: String

    public init(
        name: String, placeholder: String, isTruth: Bool = false, isList: Bool = false, defaultText: String = "",
        help: String
    ) {
        self.name = name
        self.placeholder = placeholder
        self.isTruth = isTruth
        self.isList = isList
        self.defaultText = defaultText
        self.help = help
    }

    package init(_ key: SettingKey) {
        self.init(
            name: key.flag, placeholder: key.placeholder, isTruth: key.isTruth, isList: key.isList,
            defaultText: key.isTruth ? "" : key.defaultTexts.joined(separator: ","), help: key.help)
    }
}

/// An argument that a command needs.
public struct ArgumentSpec: Equatable, Sendable {
    /// In capitals: "ENDPOINT".
    public var name: String
    public var help: String
    /// The only words that it can be; empty: whatever the command understands.
    public var values: [String]
    /// Only the last arguments can be optional.
    public var isOptional: Bool

    public init(name: String, help: String, values: [String] = [], isOptional: Bool = false) {
        self.name = name
        self.help = help
        self.values = values
        self.isOptional = isOptional
    }
}

/// A command line that help shows, and what it does.
public struct ExampleSpec: Equatable, Sendable {
    public var line: String
    public var help: String

    public init(_ line: String, _ help: String) {
        self.line = line
        self.help = help
    }
}

/// Flags that are made when they are read. A program's start then builds only the schema that its command needs.
private struct DeferredFlags: Equatable, Sendable {
    let make: @Sendable () -> [FlagSpec]

    static func == (left: Self, right: Self) -> Bool { left.make() == right.make() }
}

/// A command and those below it.
public struct CommandSpec: Equatable, Sendable {
    /// The word that selects it.
    public var name: String
    /// One line, for the list in the help of the command above.
    public var summary: String
    /// Paragraphs for its own help, separated by empty lines.
    public var details: String
    /// What it does when no subcommand is named; nil when a subcommand must be named.
    public var command: Command?
    public var arguments: [ArgumentSpec]
    /// Made at each reading, so keep the result.
    public var flags: [FlagSpec] {
        get { deferredFlags.make() }
        set { deferredFlags = DeferredFlags { newValue } }
    }
    private var deferredFlags: DeferredFlags
    /// The flags that `--help` shows; the others need `--help-all`. Empty: `--help` shows all.
    public var commonFlags: [String]
    /// Flags of which at least one must be given; empty: none has to.
    public var needsOneOf: [String]
    public var examples: [ExampleSpec]
    public var subcommands: [CommandSpec]
    /// If not empty, `--help` shows only these flags, one a line.
    public var briefFlags: [ArgumentSpec] = []
    /// Where the help of the command above lists it.
    public var group = CommandGroup.general
    /// Command lines that help shows before everything else.
    public var firstSteps: [ExampleSpec] = []

    public init(
        name: String, summary: String, details: String, command: Command? = nil, arguments: [ArgumentSpec] = [],
        flags: @autoclosure @escaping @Sendable () -> [FlagSpec] = [], commonFlags: [String] = [], needsOneOf: [String] = [],
        examples: [ExampleSpec] = [], subcommands: [CommandSpec] = []
    ) {
        self.name = name
        self.summary = summary
        self.details = details
        self.command = command
        self.arguments = arguments
        deferredFlags = DeferredFlags(make: flags)
        self.commonFlags = commonFlags
        self.needsOneOf = needsOneOf
        self.examples = examples
        self.subcommands = subcommands
    }

    /// Whether the arguments are those of `piko agent http ADDR`, for which the agent chooses the endpoint's name.
    func omitsEndpoint(_ given: [String]) -> Bool {
        guard given.count == 1, command == .agentHTTP || command == .agentTCP else { return false }
        // A short command's only argument is always the address.
        if !briefFlags.isEmpty { return true }
        return command == .agentHTTP && ((try? ServiceAddress(settingText: given[0])) != nil || ["/", "."].contains(given[0].first))
    }
}
