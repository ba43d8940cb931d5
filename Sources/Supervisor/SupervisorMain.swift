// The entry of piko-supervisor, which is what `piko server` becomes: command line and configuration, then the node.

import PikoBase
import PikoConfig
import Glibc
import PikoFeatureSeam
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// `piko-supervisor`.
@main
enum SupervisorMain {
    static func main() {
        Confinement.hideMemory()
        if let takeOver = TakeOver() { exit(run(takeOver)) }
        InitProcess.exitOnStopSignals()
        do {
            let parser = CommandLineParser(Commands.supervisor, parents: Commands.parents)
            switch try parser.parse(Array(ProgramEnvironment.arguments.dropFirst()), home: HomeFolder(ProgramEnvironment.variables)) {
            case .show(let text): say(text, on: 1)
            case .run(let invocation):
                let start = try DomainState.start(invocation)
                var config = start.config
                try RevocationList.restore(into: &config)
                var tenants = TenantFolder()
                _ = tenants.refresh(
                    config.upstream.tenantsFolder, environment: invocation.expandsEnvironment ? ProgramEnvironment.variables : nil, config)
                let setup = try GenerationSetup(reading: tenants.adding(to: config))
                let log = makeLog(config)
                OwnAddress.report(start.move, log)
                exit(report(log) { () throws(StartError) in try NodeStart.run(invocation, setup, tenants, move: start.move, log: log) })
            }
        } catch {
            say(error is CommandLineError ? "\(error)\n" : Hints.lines("\(error)"), on: 2)
            exit(error is CommandLineError ? 2 : 1)
        }
    }

    private static func makeLog(_ config: ServerConfig) -> Logger {
        let settings = LogSettings(
            level: config.log.level, subsystems: config.log.subsystems,
            format: ProgramEnvironment.isTerminal(2) ? .human : .json)
        return Logger(settings: settings, clock: { SystemClock.unixNanoseconds }, sink: StandardErrorSink.shared)
    }

    private static func report(_ log: Logger, _ run: () throws(StartError) -> Int32) -> Int32 {
        do throws(StartError) {
            return try run()
        } catch {
            log.error(.main, "cannot start") {
                $0.field("err", error.description)
                if let hint = Hints.hint(for: error.description) { $0.field("hint", hint) }
            }
            return 1
        }
    }

    // MARK: Upgrades

    private static func run(_ takeOver: TakeOver) -> Int32 {
        let words = Array(ProgramEnvironment.arguments.dropFirst())
        func invocation() throws -> Invocation {
            let parser = CommandLineParser(Commands.supervisor, parents: Commands.parents)
            guard case .run(let invocation) = try parser.parse(words, home: HomeFolder(ProgramEnvironment.variables))
            else { throw StateError("the command line asks for help") }
            return invocation
        }
        if takeOver.mode == .rehearse { return takeOver.rehearse(invocation) }
        do {
            // Should it go back, the program before is to know what this one was told.
            let variables = ProgramEnvironment.variables
            let services = ServiceSettings(variables, pid: System.processIdentifier)
            let startedAs = variables[NodeStart.startedVariable]
            let state = try takeOver.state()
            let log = makeLog(state.setup.config)
            do {
                return try NodeStart.run(try invocation(), taking: state, takeOver, log: log)
            } catch {
                log.error(.main, "cannot take over") { $0.field("err", "\(error)") }
                if takeOver.mode == .back { return 1 }
                // Nothing was begun yet: what was left to this program is as it was.
                Handover.execute(
                    state.supervisorProgram, .back, "\(error)", state, arguments: words,
                    environment: Handover.inherited(services, startedAs: startedAs))
            }
        } catch {
            say("piko-supervisor: cannot take over: \(error)\n", on: 2)
            return 1
        }
    }

    private static func say(_ text: String, on descriptor: Int32) {
        InheritedOutput.write(descriptor: descriptor, bytes: text.utf8Span.span)
    }
}
