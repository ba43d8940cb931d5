// `piko`: the front of all programs. It understands the whole command line, shows help, executes the program that does
// the work in its own place, and has the commands that ask a running server.
//
// Exit statuses: 0 done, 1 it could not be done, 2 the command line is wrong.
internal import Glibc
internal import PikoConfig
internal import PikoHelperJobs
internal import PikoHelpers
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry

@main
enum CLIMain {
    static func main() {
        InitProcess.exitOnStopSignals()
        exit(run(Array(ProgramEnvironment.arguments.dropFirst())))
    }

    /// Does what the words say and returns the exit status. Does not return when another program takes over.
    static func run(_ words: [String]) -> Int32 {
        if let status = HelperMain.run(words) { return status }
        if let answer = Completion.answer(words, in: Commands.piko) { return Output.print(answer) ? 0 : 1 }
        do throws(CommandLineError) {
            let parser = CommandLineParser(Commands.piko, columns: ControllingTerminal.outputColumns)
            switch try parser.parse(words, home: HomeFolder(ProgramEnvironment.variables)) {
            case .show(let text):
                return Output.print(text) ? 0 : 1
            case .run(let invocation):
                return run(invocation)
            }
        } catch {
            Output.complain("piko: \(error.description)\n")
            return 2
        }
    }

    private static func run(_ invocation: Invocation) -> Int32 {
        do throws(CommandFailure) {
            let text: String
            switch invocation.command {
            case .serverSetup: text = try SetupCommand.run(invocation)
            case .serverRun where SetupCommand.isMeant(by: invocation): text = try SetupCommand.run(invocation)
            case .serverInviteNode: text = try ClusterCommands.inviteNode(invocation)
            case .serverJoin: text = try JoinCommand.run(invocation)
            case .serverApply: return try ApplyCommand.run(invocation)
            case .serverRecordsKey: text = try ControlCommand.run("records-key", invocation, within: ControlCommand.changeTimeMax)
            case .serverNewKeys: return try ClusterCommands.newKeys(invocation)
            case .serverRun:
                text = try become("piko-supervisor", words: invocation.words)
            case .agentCheck, .forwardCheck, .agentStart, .agentHTTP, .agentTCP, .agentDiagnose, .agentDiagnoseHTTP, .agentDiagnoseTCP, .forwardStart, .forwardTCP, .benchHTTP,
                .agentRequests, .agentReplay, .agentPassword, .agentReload, .agentUpgrade, .agentStop, .login, .logout, .status, .connect,
                .serviceInstall, .serviceList, .serviceRemove, .serviceRun:
                text = try become("piko-agent", words: invocation.path.dropFirst() + invocation.words)
            case .kubernetes:
                text = try become("piko-kubernetes", words: invocation.words)
            case .serverCheck: return CheckDelegation.run(.check, invocation)
            case .serverDiagnose: return CheckDelegation.run(.diagnose, invocation)
            case .serverStatusUpstreamEndpoints, .serverStatusClusterNodes, .serverStatusClusterNode, .serverStatusGossipNodes,
                .serverStatusGossipNode, .serverStatusNode, .serverStatusWorkers, .serverStatusUpstreamTunnels,
                .serverStatusUpstreamTraffic, .serverStatusClusterSummary, .serverStatusEndpoints, .serverStatusFailures, .serverUsage,
                .serverStatusProblems, .serverStatusPorts, .serverStatusRoutes, .serverStatus:
                text = try StatusCommand.run(invocation)
            case .tokenCreate: text = try TokenCommand.create(invocation)
            case .tokenInspect: text = try TokenCommand.inspect(invocation)
            case .tokenKey: text = TokenCommand.makeSecret()
            case .fleetKey, .fleetList, .fleetShow, .fleetDiagnose, .fleetApply, .fleetForget: return try FleetCommand.run(invocation)
            case .manage: return try ManageCommand.run(invocation)
            case .testCluster:
                text = try TestCluster.run(invocation)
            case .completion:
                // The parser took nothing but the names of shells.
                text = CompletionShell(rawValue: invocation.arguments[0])?.script(for: "piko") ?? ""
            case .version: text = Commands.versionText
            case .manual:
                text = try ManualCommand.run(invocation)
            case .serverInfo:
                text = try ControlCommand.list("info", invocation)
            case .serverReload:
                text = try ControlCommand.run(
                    "reload", invocation, [JSONMember("new_workers", .bool(invocation.wantsNewWorkers))],
                    within: ControlCommand.changeTimeMax)
            case .serverUpgrade:
                // A relative path is the caller's, not the server's.
                let binary = try invocation.binary.map { path throws(CommandFailure) in try ControlCommand.absolutePath(path) }
                text = try ControlCommand.run(
                    "upgrade", invocation, binary.map { [JSONMember("binary", .string($0))] } ?? [],
                    within: ControlCommand.changeTimeMax)
            case .serverDrain:
                text = try ControlCommand.run("drain", invocation, [JSONMember("off", .bool(invocation.isOff))])
            case .serverBackup: text = try BackupCommand.run(invocation)
            case .serverRestore: text = try RestoreCommand.run(invocation)
            case .serverCertificates: text = try CertificatesCommand.run(invocation)
            case .serverRelease:
                text = try ControlCommand.run("release", invocation, invocation.released.map { JSONMember($0.member, .string($0.value)) })
            case .serverDisconnect: return try DisconnectCommand.run(invocation)
            }
            return Output.print(text) ? 0 : 1
        } catch {
            Output.complain("\(error.message)\n")
            return 1
        }
    }

    /// Executes a program that stands beside this one. Returns only by throwing.
    static func become(_ program: String, words: [String]) throws(CommandFailure) -> String {
        guard let path = ProgramEnvironment.siblingPath(program) else {
            throw CommandFailure("piko: can't find its own path (is /proc mounted?), so it can't find \(program)")
        }
        do throws(SystemError) {
            try FileContents.checkExecutable(path)
        } catch {
            throw CommandFailure(
                "piko: \(program) is missing (\(error)); it must be in the same folder as piko. On Debian: apt install \(program == "piko-agent" ? program : "piko-server")")
        }
        // The agent starts itself anew, for an upgrade, by the way that it was started.
        if let own = ProgramEnvironment.startedPath { ProgramEnvironment.set("PIKO_STARTED_AS", own) }
        InitProcess.holdStopSignals()
        let failure = ProcessReplacement.execute(path, arguments: [program] + words)
        throw CommandFailure("piko: \(failure) (\(program) must be in the same folder as piko)")
    }
}
