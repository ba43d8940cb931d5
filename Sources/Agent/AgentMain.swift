// Entry point of `piko-agent`, which is `piko agent …`, `piko forward …` and `piko bench …`: understands the command line, reads the
// configuration's file, runs. Exit statuses: 0 done, 1 it can't run, 2 the command line is wrong.

internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import Glibc
internal import PikoReactor
internal import PikoTunnels

package enum AgentMain {
    package static func main() {
        if let answer = Completion.answer(Array(ProgramEnvironment.arguments.dropFirst()), in: Commands.agentProgram) {
            return write(answer, to: 1)
        }
        System.raiseDescriptorLimit()
        SignalSource.ignorePipeSignal()
        ProcessorTurns.hurry()
        Confinement.hideMemory()
        let outcome: CommandLineOutcome
        do {
            outcome = try CommandLineParser(Commands.agentProgram)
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
                exit(try run(invocation))
            } catch {
                write(Hints.lines("\(error)"), to: 2)
                exit(error.status)
            }
        }
    }

    private static func run(_ invocation: Invocation) throws(ProgramError) -> Int32 {
        switch invocation.command {
        case .agentStart, .agentHTTP, .agentTCP:
            try runAgent(named(invocation))
        case .agentRequests:
            try InspectorCommand(invocation).list()
        case .agentReplay:
            try InspectorCommand(invocation).replay()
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
        case .completion:
            // The parser took nothing but the names of shells.
            complete(CompletionShell(rawValue: invocation.arguments[0]))
        default:
            throw ProgramError("piko-agent runs agent, forward, bench and completion only")
        }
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

    private static func check(_ invocation: Invocation) throws(ProgramError) -> Int32 {
        do throws(ConfigError) {
            write(try ConfigurationCheck.run(invocation), to: 1)
            return 0
        } catch {
            throw ProgramError("\(error)")
        }
    }

    /// Adds a generated endpoint name to `agent http ADDR`.
    private static func named(_ invocation: Invocation) throws(ProgramError) -> Invocation {
        guard invocation.arguments.count == 1 else { return invocation }
        var named: Invocation = invocation
        let seed: [UInt8] = try GeneratedName.seed(environment: ProgramEnvironment.variables)
        named.arguments.insert(GeneratedName.name(seed: seed, service: invocation.arguments[0]), at: 0)
        named.arguments[0] = try GeneratedName.name(named.arguments[0], within: permittedEndpoints(named))
        return named
    }

    /// What the configured token permits; nil if it is unknown. The start reports any error. Pipes are left for it to read.
    private static func permittedEndpoints(_ invocation: Invocation) -> EndpointPermission? {
        guard let config = try? AgentConfig(invocation, environment: ProgramEnvironment.variables, read: FileContents.readFile),
            FileContents.isFileOrNothing(config.connect.token.file), let token = try? config.connect.token.read()
        else { return nil }
        let bytes = Array(token.utf8)
        return (try? TokenClaims.unproven(of: bytes.span))?.endpoints
    }

    private static func runAgent(_ invocation: Invocation) throws(ProgramError) -> Int32 {
        // What was meant for this process alone is taken out of its environment first.
        let inheritance = Inheritance.take()
        let services = ServiceSettings.take()
        let start = ProgramStart.take()
        let environment = ProgramEnvironment.variables
        do {
            let program = try AgentProgram(
                ConfigurationSource(invocation, environment: environment), environment: ProxyEnvironment(environment), start: start,
                inheritance: inheritance, services: services)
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
