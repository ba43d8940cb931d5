// Entry point of `piko-agent`, which is `piko agent …`, `piko forward …` and `piko bench …`: understands the command line, reads the
// configuration's file, runs. Exit statuses: 0 done, 1 it can't run, 2 the command line is wrong.

internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import Glibc
internal import PikoReactor
internal import PikoTunnels

package enum AgentMain {
    package static func main() {
        InitProcess.exitOnStopSignals()
        if let answer = Completion.answer(Array(ProgramEnvironment.arguments.dropFirst()), in: Commands.agentProgram) {
            return write(answer, to: 1)
        }
        TLSContext.reuseRecordBuffers()
        Heap.followLoad()
        System.raiseDescriptorLimit()
        SignalSource.ignorePipeSignal()
        ProcessorTurns.hurry()
        Confinement.hideMemory()
        let outcome: CommandLineOutcome
        do {
            outcome = try CommandLineParser(Commands.agentProgram, columns: ControllingTerminal.outputColumns)
                .parse(Array(ProgramEnvironment.arguments.dropFirst()), home: HomeFolder(ProgramEnvironment.variables))
        } catch {
            write("\(error)\n", to: 2)
            exit(2)
        }
        switch outcome {
        case .show(let text):
            write(text, to: 1)
        case .run(let invocation):
            do throws(ProgramError) {
                let share = RunningShare(invocation, environment: ProgramEnvironment.variables)
                let status = try run(try withLogin(invocation))
                share?.end()
                exit(status)
            } catch {
                write(Hints.lines("\(error)"), to: 2)
                exit(error.status)
            }
        }
    }

    private static func run(_ invocation: Invocation) throws(ProgramError) -> Int32 {
        switch invocation.command {
        case .agentStart, .agentHTTP, .agentTCP:
            try runAgent(invocation)
        case .login:
            show(try LoginCommand.logIn(invocation, environment: ProgramEnvironment.variables))
        case .logout:
            show(try LoginCommand.logOut(invocation, environment: ProgramEnvironment.variables))
        case .status:
            try status(invocation)
        case .serviceInstall:
            show(try ServiceCommand.install(invocation, environment: ProgramEnvironment.variables))
        case .serviceList:
            show(try ServiceCommand.list(invocation))
        case .serviceRemove:
            show(try ServiceCommand.remove(invocation.arguments[0]))
        case .serviceRun:
            try runAgent(try withLogin(try ServiceCommand.withSecrets(invocation, environment: ProgramEnvironment.variables)))
        case .agentRequests:
            try InspectorCommand(invocation).list()
        case .agentReplay:
            try InspectorCommand(invocation).replay()
        case .agentReload:
            show(try ControlCommand.run(.reload, process: invocation.arguments[0]))
        case .agentUpgrade:
            show(try ControlCommand.run(.upgrade, process: invocation.arguments[0]))
        case .agentStop:
            show(try ControlCommand.run(.stop, process: invocation.arguments[0]))
        case .agentPassword:
            try PasswordCommand.run(user: invocation.arguments[0])
        case .agentDiagnose, .agentDiagnoseHTTP, .agentDiagnoseTCP:
            try diagnose(invocation)
        case .agentCheck, .forwardCheck:
            try check(invocation)
        case .forwardStart, .forwardTCP:
            try ForwardProgram(
                try load(ForwardConfig.self, invocation), environment: ProxyEnvironment(ProgramEnvironment.variables)
            ).run()
        case .benchHTTP:
            try BenchProgram(try load(BenchConfig.self, invocation)) { write($0, to: 1) }.run()
        case .version:
            show(Commands.versionText)
        case .completion:
            // The parser took nothing but the names of shells.
            complete(CompletionShell(rawValue: invocation.arguments[0]))
        default:
            throw ProgramError("piko-agent runs agent, forward, bench and completion only")
        }
    }

    private static func withLogin(_ invocation: Invocation) throws(ProgramError) -> Invocation {
        if [.login, .logout, .status, .agentReload, .agentUpgrade, .agentStop].contains(invocation.command) { return invocation }
        var invocation = invocation
        if invocation.command == .connect { invocation = try AliasLookup.resolve(invocation, environment: ProgramEnvironment.variables) }
        do throws(ConfigError) {
            if invocation.command == .connect { invocation = try ConnectCommand.forward(invocation) }
        } catch {
            throw ProgramError(error.message, status: 2)
        }
        return try Profile.apply(to: invocation, environment: ProgramEnvironment.variables)
    }

    private static func show(_ text: String) -> Int32 {
        write(text, to: 1)
        return 0
    }

    private static func complete(_ shell: CompletionShell?) -> Int32 {
        write(shell?.script(for: "piko-agent") ?? "", to: 1)
        return 0
    }

    private static func diagnose(_ invocation: Invocation) throws(ProgramError) -> Int32 {
        let (text, status) = try AgentDiagnosis.run(invocation, variables: ProgramEnvironment.variables)
        write(text, to: 1)
        return status
    }

    private static func status(_ invocation: Invocation) throws(ProgramError) -> Int32 {
        let (text, status) = try LoginStatus.run(invocation, environment: ProgramEnvironment.variables)
        write(text, to: 1)
        return status
    }

    private static func check(_ invocation: Invocation) throws(ProgramError) -> Int32 {
        do throws(ConfigError) {
            write(try ConfigurationCheck.run(invocation), to: 1)
            return 0
        } catch {
            throw ProgramError("\(error)")
        }
    }

    private static func runAgent(_ invocation: Invocation) throws(ProgramError) -> Int32 {
        // What was meant for this process alone is taken out of its environment first.
        let inheritance = Inheritance.take()
        let services = ServiceSettings.take()
        let start = ProgramStart.take()
        let environment = ProgramEnvironment.variables
        if SSHInvitee(environment)?.hasAddedWords == true {
            throw ProgramError(
                """
                piko: nothing is shared, because ssh -R takes no flags or commands; remove the words after the host. To restrict \
                visitors, ask the server's operator for a rule
                """, status: 2)
        }
        do {
            try SSHSession.claimPort(environment: environment)
            let launch = try AgentLaunch(invocation, environment: environment)
            let program = try AgentProgram(
                ConfigurationSource(launch.invocation, environment: environment), environment: ProxyEnvironment(environment), start: start,
                inheritance: inheritance, services: services)
            try program.share(launch.folder)
            return program.run()
        } catch {
            inheritance?.fail(error.description)
            throw error
        }
    }

    /// The configuration of the invocation, with the file that it names.
    private static func load<Value: Configuration>(_ type: Value.Type, _ invocation: Invocation) throws(ProgramError) -> Value {
        do {
            return try Value(invocation, environment: ProgramEnvironment.variables, read: FileContents.read)
        } catch {
            throw ProgramError("\(error)")
        }
    }

    private static func write(_ text: String, to descriptor: Int32) {
        InheritedOutput.write(descriptor: descriptor, bytes: text.utf8Span.span)
    }
}
