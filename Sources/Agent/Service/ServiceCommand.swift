// `piko service install`, `list`, `remove` and `run`.

internal import Glibc
internal import PikoBase
internal import PikoConfig
internal import PikoJSON
internal import PikoReactor

/// `install`, `list` and `remove` return the text to print.
enum ServiceCommand {
    /// The server may have to order a certificate.
    private static let onlineTimeMax = Duration.seconds(60)
    /// Long enough for a few attempts, which may reach other nodes.
    private static let failingTimeMax = Duration.seconds(5)
    private static let pollMicroseconds: UInt32 = 250_000

    static func install(_ invocation: Invocation, environment: [String: String]) throws(ProgramError) -> String {
        // `~/` stays as it is, because it means the user's home folder and not root's.
        switch try parse(invocation.arguments, home: HomeFolder()) {
        case .show(let help):
            return help
        case .run(let command):
            let unit = try ShareUnit(command, environment: environment)
            let name = invocation.flags.last { $0.name == ServiceCommands.name.name }?.value ?? unit.defaultName
            guard InstalledShare.isValidName(name) else {
                throw ProgramError("--name: use up to \(InstalledShare.nameBytesMax) letters, digits, \".\", \"-\" and \"_\"", status: 2)
            }
            let share = InstalledShare(name: name)
            let (lines, isNew) = try install(unit, as: share)
            guard (try? invocation.diagnosisOutput()) == "json" else { return lines }
            return document(of: share).updating(fields: ["changed": .bool(isNew)]).documentText + "\n"
        }
    }

    static func list(_ invocation: Invocation) throws(ProgramError) -> String {
        try requireSystemd()
        let shares = InstalledShare.all
        if (try? invocation.diagnosisOutput()) == "json" { return JSONValue.array(shares.map(document)).documentText + "\n" }
        if shares.isEmpty { return "No share is installed. Add one with: sudo piko service install http NAME PORT\n" }
        let columns = invocation.listingColumns(terminal: ControllingTerminal.outputColumns)
        return shares.map { summary(of: $0, columns: columns) }.joined(separator: "\n")
    }

    static func remove(_ name: String) throws(ProgramError) -> String {
        try requireSystemd()
        guard let share = InstalledShare.all.first(where: { $0.name == name }) else {
            throw ProgramError("no share is named \"\(TerminalText.safe(name))\"; piko service list shows the names")
        }
        try requireRoot()
        try share.remove()
        return "Removed \(name).\n"
    }

    /// The sharing command that `piko service run` stands for.
    static func withSecrets(_ invocation: Invocation, environment: [String: String]) throws(ProgramError) -> Invocation {
        guard let secrets = ShareUnit.secrets(in: environment),
            case .run(var command) = try parse(invocation.arguments, home: HomeFolder(environment))
        else { throw ProgramError("\(ShareUnit.secretsVariable) is missing or damaged; remove the share, and install it again") }
        command.flags += secrets
        return command
    }

    private static func parse(_ words: [String], home: HomeFolder) throws(ProgramError) -> CommandLineOutcome {
        let outcome: CommandLineOutcome
        do {
            outcome = try CommandLineParser(Commands.agentProgram, columns: ControllingTerminal.outputColumns).parse(words, home: home)
        } catch {
            throw ProgramError(error.description, status: 2)
        }
        if case .run(let command) = outcome, ![.agentHTTP, .agentTCP, .agentStart].contains(command.command) {
            throw ProgramError("\(command.path.joined(separator: " ")) shares nothing; use http, tcp, tls, udp or agent start", status: 2)
        }
        return outcome
    }

    private static func install(_ unit: ShareUnit, as share: InstalledShare) throws(ProgramError) -> (lines: String, isNew: Bool) {
        try requireSystemd()
        try requireRoot()
        let text = try unit.text(for: share, program: try programPath(), folder: ProgramEnvironment.workingDirectory)
        if share.runs(unit: text, environment: unit.environmentText) {
            let status = summary(of: share, columns: ControllingTerminal.outputColumns)
            return ("\(share.name) is already installed and running.\n" + status, false)
        }
        try share.create(unit: text, environment: unit.environmentText)
        do throws(ProgramError) {
            try share.start()
            var report = try waitUntilOnline(share)
            let columns = ControllingTerminal.outputColumns
            if columns != nil, let profile = report.profile { report.addPublicPorts(from: online(profile: profile, user: unit.user)) }
            let lines = """
                Installed \(share.name). It runs as \(unit.user), now and after each boot.
                \(report.text(columns: columns))
                \(ShareReport.line("Log", "sudo journalctl -u \(share.identifier)"))
                \(ShareReport.line("Remove", "sudo piko service remove \(share.name)"))

                """
            return (lines, true)
        } catch {
            try share.remove()
            throw ProgramError("\(share.name) did not come online as the user \(unit.user), so nothing was installed:\n\(error)")
        }
    }

    /// Asks as the user, so that a link in the login's folder can't make root send one of its own files.
    private static func online(profile: String, user: String) -> [JSONValue] {
        guard let home = HomeFolders.home(ofUser: user) else { return [] }
        var environment = ProgramEnvironment.variables
        environment["HOME"] = home
        return FileAccess.asOwner(of: home) { () -> [JSONValue] in
            guard user == "root" || ProgramEnvironment.userIdentifier != 0 else { return [] }
            return LoginStatus.online(profile: profile, environment: environment)
        }
    }

    /// The path by which the user started Piko. If that is a link, it leads to the new program after an upgrade.
    private static func programPath() throws(ProgramError) -> String {
        if let started = ProgramStart.take()?.path, started.hasPrefix("/") { return started }
        guard let path = ProgramEnvironment.executablePath else { throw ProgramError("cannot find this program's path; mount /proc") }
        return path
    }

    private static func waitUntilOnline(_ share: InstalledShare) throws(ProgramError) -> ShareReport {
        let start = SystemClock.now
        while true {
            usleep(pollMicroseconds)
            let report = share.report
            if let report, report.state == .online { return report }
            if report == nil, share.property("ActiveState") != "active" { throw ProgramError(share.log) }
            let limit = report?.state == .failing ? failingTimeMax : onlineTimeMax
            if SystemClock.now - start > limit { throw ProgramError(report?.text ?? share.log) }
        }
    }

    private static func document(of share: InstalledShare) -> JSONValue {
        let report = share.report
        let state = report?.state.rawValue ?? (share.property("ActiveState") == "active" ? "running" : "stopped")
        return JSONValue(fields: [
            "name": .string(share.name), "user": .string(share.property("User")), "state": .string(state),
            "endpoints": .array(report?.rows.map(\.json) ?? []),
        ])
    }

    private static func summary(of share: InstalledShare, columns: Int?) -> String {
        let heading = "\(share.name) (user \(share.property("User")))"
        if let report = share.report { return "\(heading)\n\(report.text(columns: columns))\n" }
        let isRunning = share.property("ActiveState") == "active"
        let status = isRunning ? "running" : "not running; see sudo journalctl -u \(share.identifier)"
        return "\(heading)\n\(ShareReport.line("Status", status))\n"
    }

    private static func requireSystemd() throws(ProgramError) {
        if FileContents.isDirectory("/run/systemd/system") { return }
        throw ProgramError("this machine does not run systemd; let its init system or container runtime start the sharing command")
    }

    private static func requireRoot() throws(ProgramError) {
        if ProgramEnvironment.userIdentifier != 0 { throw ProgramError("only root can change system services; run the command with sudo") }
    }
}
