// Command lines: what they select, what is refused with which hint, and what help looks like.
import PikoBase
import PikoConfig
import Testing
@testable import PikoServerSettings
@testable import PikoCLI

private func outcome(_ words: String, of root: CommandSpec = Commands.piko) -> String {
    let parser = CommandLineParser(root, parents: root.name == "piko" ? [] : Commands.parents)
    do throws(CommandLineError) {
        switch try parser.parse(words.split(separator: " ").map { String($0) }) {
        case .show(let text): return text
        case .run(let invocation):
            let flags = invocation.flags.map { "\($0.name)=\($0.value)" }
            return ([String(describing: invocation.command)] + invocation.arguments + flags).joined(separator: " ")
        }
    } catch { return error.description }
}

@Suite struct CommandLineTests {
    static let rows: [(String, String)] = [
        ("server", "serverRun"), ("server check", "serverCheck"), ("server info", "serverInfo"),
        ("server reload", "serverReload"), ("server upgrade --binary /x/piko", "serverUpgrade binary=/x/piko"),
        ("http 3000", "agentHTTP 3000"), ("http dist", "agentHTTP dist"), ("agent http ./dist", "agentHTTP ./dist"), ("tls 1", "agentTCP 1"),
        ("login p.test --profile w", "login p.test profile=w"), ("logout", "logout"), ("server setup --domain p", "serverSetup domain=p"),
        ("token revoke --sub ada", "manage sub=ada"),
        ("server status", "serverStatus"), ("status", "status"), ("connect db 1", "connect db 1"), ("connect --stdio db", "connect db stdio=true"),
        ("server drain", "serverDrain"), ("server drain --off", "serverDrain off=true"),
        ("server certificates --retry", "serverCertificates retry=true"),
        ("server status upstream endpoints", "serverStatusUpstreamEndpoints"), ("agent start", "agentStart"),
        ("agent http e 3000", "agentHTTP e 3000"), ("agent tcp e 3000", "agentTCP e 3000"), ("forward start", "forwardStart"),
        ("forward tcp 3000 e", "forwardTCP 3000 e"), ("forward 3000 e", "forwardTCP 3000 e"), ("forward 3000 tcp", "forwardTCP 3000 tcp"),
        ("server --grace-period 1s", "serverRun grace-period=1s"), ("server --grace-period=1s", "serverRun grace-period=1s"),
        ("server --grace-period=", "serverRun grace-period="), ("server --log.subsystems a=b", "serverRun log.subsystems=a=b"),
        ("server --proxy.access-log.disable=No --config.expand-env=1", "serverRun proxy.access-log.disable=false config.expand-env=true"),
        ("server --proxy.access-log.disable=yes --config.expand-env=0", "serverRun proxy.access-log.disable=true config.expand-env=false"),
        ("server --proxy.access-log.disable", "serverRun proxy.access-log.disable=true"),
        ("server --proxy.access-log.disable=false --config.expand-env", "serverRun proxy.access-log.disable=false config.expand-env=true"),
        ("agent --config.path f http e 1", "agentHTTP e 1 config.path=f"), ("agent http --timeout 1s e 1", "agentHTTP e 1 timeout=1s"),
        ("agent http e -- --x", "agentHTTP e --x"), ("server --proxy.timeout -5s", "serverRun proxy.timeout=-5s"),
        ("agent http e 1 --http-client.max-idle-conns -1", "agentHTTP e 1 http-client.max-idle-conns=-1"),
        ("server --io-backend epoll --server.workers 2", "serverRun io-backend=epoll server.workers=2"),
        ("server status --server.url http://a upstream endpoints", "serverStatusUpstreamEndpoints server.url=http://a"),
        ("fleet list", "fleetList"), ("fleet show d", "fleetShow d"), ("fleet apply f --all", "fleetApply f all=true"),
        ("completion fish", "completion fish"), ("man piko-server.yaml", "manual piko-server.yaml"),
    ]

    @Test(arguments: rows.indices)
    func selects(row: Int) { #expect(outcome(Self.rows[row].0) == Self.rows[row].1) }

    static let refusals: [(String, String)] = [
        ("token", "piko token needs a command: key, create, inspect, revoke\nRun \"piko token --help\" for usage."),
        ("connect db", "PORT is missing; piko connect takes NAME PORT\nRun \"piko connect --help\" for usage."),
        ("connect db --stdio=false", "PORT is missing; piko connect takes NAME PORT\nRun \"piko connect --help\" for usage."),
        ("connect --stdio", "NAME is missing; piko connect takes NAME PORT\nRun \"piko connect --help\" for usage."),
        ("connect db 1 --stdio", "unexpected argument \"1\"; --stdio takes only the endpoint\nRun \"piko connect --help\" for usage."),
        ("agent http e", "ADDR is missing; piko agent http takes ENDPOINT ADDR\nRun \"piko agent http --help\" for usage."),
        ("agent http", "ENDPOINT is missing; piko agent http takes ENDPOINT ADDR\nRun \"piko agent http --help\" for usage."),
        ("agent http a b c", "unexpected argument \"c\"; piko agent http takes ENDPOINT ADDR\nRun \"piko agent http --help\" for usage."),
        ("agent start socks5://a:b@c", "unexpected argument \"socks5://***@c\"; piko agent start takes no arguments\nRun \"piko agent start --help\" for usage."),
        ("agent start x", "unexpected argument \"x\"; piko agent start takes no arguments\nRun \"piko agent start --help\" for usage."),
        ("forward", "ADDR is missing; piko forward takes ADDR ENDPOINT\nRun \"piko forward --help\" for usage."),
        ("forward 3000", "ENDPOINT is missing; piko forward takes ADDR ENDPOINT\nRun \"piko forward --help\" for usage."),
        ("forward 1 2 3", "unexpected argument \"3\"; piko forward takes ADDR ENDPOINT\nRun \"piko forward --help\" for usage."),
        (
            "server --proxy.bind-adr :80",
            "unknown flag \"--proxy.bind-adr\"; did you mean \"--proxy.bind-addr\"?\nRun \"piko server --help\" for usage."
        ),
        ("server --nothing-like-it=1", "unknown flag \"--nothing-like-it\"\nRun \"piko server --help\" for usage."),
        ("server -io-backend x", "unknown flag \"-io-backend\"; did you mean \"--io-backend\"?\nRun \"piko server --help\" for usage."),
        ("server -x", "unknown flag \"-x\"\nRun \"piko server --help\" for usage."),
        ("server --grace-period", "--grace-period needs a value (DURATION)\nRun \"piko server --help\" for usage."),
        (
            "server --proxy.access-log.disable=maybe",
            "--proxy.access-log.disable: \"maybe\" is neither true nor false\nRun \"piko server --help\" for usage."
        ),
        ("server --server.url http://a", "piko server has no flag \"--server.url\"\nRun \"piko server --help\" for usage."),
        ("completion powershell", "SHELL: \"powershell\" is none of bash, zsh, fish\nRun \"piko completion --help\" for usage."),
        ("completion", "SHELL is missing; piko completion takes SHELL\nRun \"piko completion --help\" for usage."),
        ("agent tcp e 1 --http-client.max-idle-conns 1", "unknown flag \"--http-client.max-idle-conns\"\nRun \"piko agent tcp --help\" for usage."),
    ]

    @Test(arguments: refusals.indices)
    func refuses(row: Int) { #expect(outcome(Self.refusals[row].0) == Self.refusals[row].1) }

    @Test(arguments: [
        ("serve", "unknown command \"serve\"; did you mean \"server\"?", "piko"),
        ("sevrer --x", "unknown command \"sevrer\"; did you mean \"server\"?", "piko"),
        ("xyz", "unknown command \"xyz\"", "piko"),
        ("server chekc", "unknown command \"chekc\"; did you mean \"check\"?", "piko server"),
        ("forward strat", "unknown command \"strat\"; did you mean \"start\"?", "piko forward"),
        ("forward tpc 3000 e", "unknown command \"tpc\"; did you mean \"tcp\"?", "piko forward"),
    ])
    func anUnknownCommandListsItsSiblings(words: String, message: String, parent: String) {
        let text = outcome(words)
        #expect(text.hasPrefix(message + "\nCommands:\n  ") && text.hasSuffix("\nRun \"\(parent) --help\" for usage."))
        #expect(text.contains(parent == "piko" ? "login, logout" : " check"))
    }

    @Test(arguments: [
        ("users ls", "\"list\""), ("users add", "\"invite\""), ("users rm", "\"revoke\""), ("tenants add", "\"put\""),
        ("tenants rm", "\"remove\""), ("service uninstall", "\"remove\""), ("nodes add", "invite-node"), ("config check", "agent check"),
        ("start --all", "--profile default"), ("diagnose", "agent diagnose"), ("server --config=a", "--config.path"),
        ("http 1 --url a", "--host"), ("http 1 --pooling-enabled", "leave it out"), ("agent start --all", "leave it out"),
    ])
    func aHabitGetsAHint(words: String, hint: String) {
        let line = outcome(words).prefix { $0 != "\n" }
        #expect(line.hasPrefix("unknown ") && line.contains(hint))
    }

    @Test(arguments: ["-o json", "-o=json", "-ojson", "--json"])
    func outputHasShortForms(flag: String) {
        #expect(outcome("service list \(flag)") == "serviceList output=json")
        #expect(outcome("logout \(flag)").hasPrefix("unknown flag"))
    }

    @Test(arguments: ["http", "tcp", "tls", "login", "logout", "status", "connect", "server setup"])
    func helpFitsAScreen(command: String) { #expect(outcome("\(command) --help").count { $0 == "\n" } <= 30) }

    @Test func longListsOfCommandsAreGrouped() {
        for spec in Commands.piko.subcommands + ServerCommands.server.subcommands { #expect(spec.group != .general, "\(spec.name)") }
        #expect(!outcome("--help").contains("Measure a server") && outcome("--help-all").contains("Measure a server"))
    }

    @Test(arguments: [("", "forward"), ("", "token"), ("server ", "info"), ("agent ", "http"), ("agent ", "tcp")])
    func shortHelpDescribesOneWayForEachJob(parent: String, other: String) {
        #expect(!outcome(parent + "--help").contains("\n  \(other)  "))
        #expect(outcome(parent + "--help-all").contains("\n  \(other)  "))
    }

    @Test func versions() {
        #expect(outcome("--version") == "piko version \(BuildInfo.version)\n")
        #expect(outcome("server -v") == "piko version \(BuildInfo.version)\n")
        #expect(outcome("-v", of: Commands.supervisor) == "piko version \(BuildInfo.version)\n")
    }

    @Test func partsOfTheTreeSpeakTheSameWords() {
        #expect(outcome("--grace-period 1s", of: Commands.supervisor) == "serverRun grace-period=1s")
        #expect(outcome("x", of: Commands.supervisor) == "unexpected argument \"x\"; piko server takes no arguments\nRun \"piko server --help\" for usage.")
        #expect(outcome("agent http e 1", of: Commands.agentProgram) == "agentHTTP e 1")
        #expect(outcome("agent http --help", of: Commands.agentProgram) == outcome("agent http --help"))
        #expect(outcome("forward 1 e", of: Commands.agentProgram) == "forwardTCP 1 e")
        #expect(outcome("completion zsh", of: Commands.agentProgram) == "completion zsh")
        #expect(outcome("agent diagnose tcp e 1", of: Commands.agentProgram) == "agentDiagnoseTCP e 1")
    }

    @Test(arguments: ["server --help", "server -h", "help server", "server --proxy.timeout 1s -h"])
    func helpOfServer(words: String) {
        let help = outcome(words)
        #expect(help.hasPrefix("Run a server, or ask a running one.\n\nRuns a Piko server. Agents connect"))
        #expect(help.contains("\nUsage:\n  piko server [flags]\n  piko server COMMAND\n"))
        #expect(help.contains("\n  check         Check a configuration and show what would run.\n"))
        #expect(help.contains("\n  --proxy.bind-addr ADDRESS\n      The address to listen on for clients."))
        #expect(help.contains("(default :8000)\n"))
        #expect(help.count { $0 == "\n" } <= 120 && help.hasSuffix("Run \"piko server --help-all\" for all flags.\n"))
        #expect(help.contains("\n  # Read a file, but log more:\n  piko server --config.path server.yaml --log.level debug\n"))
    }

    /// Every command has help that fits a terminal, and every example in it is a command that is understood.
    @Test func everyHelpIsWhole() throws {
        var commands: [(path: [String], spec: CommandSpec)] = [(["piko"], Commands.piko)]
        var count = 0
        while let (path, spec) = commands.popLast() {
            count += 1
            let help = outcome((path.dropFirst() + ["--help-all"]).joined(separator: " "))
            for flag in spec.flags { #expect(help.contains("\n  --\(flag.name)"), "\(path)") }
            #expect(help.contains("\nUsage:\n  \(path.joined(separator: " "))"))
            for line in help.split(separator: "\n") where !line.hasPrefix("  piko ") && !line.hasPrefix("  curl ") {
                #expect(line.count <= 96, "\(line)")
            }
            #expect(spec.summary.hasSuffix(".") && spec.details.hasSuffix("."))
            for flag in spec.flags { #expect(flag.help.hasSuffix("."), "\(flag.name)") }
            #expect(Set(spec.flags.map(\.name)).count == spec.flags.count, "\(path)")
            for example in spec.firstSteps + spec.examples where example.line.hasPrefix("piko ") {
                // What the shell does with the output is not the command's.
                let words = example.line.dropFirst(5).prefix { !"|<>".contains($0) }
                #expect(throws: Never.self, "\(example.line)") { try invocation(String(words)) }
            }
            if spec.command == nil { #expect(!spec.subcommands.isEmpty) }
            for subcommand in spec.subcommands { commands.append((path + [subcommand.name], subcommand)) }
        }
        #expect(count >= 75)
    }
}
