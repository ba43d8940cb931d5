// Decides where `piko server check` and `diagnose` run. Without settings of their own, or with just the file of a running server, they mean
// that server, and it runs them as its child. If it has another version, this program does the check with that server's flags.

internal import PikoBase
internal import PikoConfig
internal import PikoHelperJobs
internal import PikoHelpers
internal import PikoReactor
internal import PikoServerSettings
internal import PikoJSON
internal import PikoTelemetry

/// Both sides of a `SelfCheck`.
enum CheckDelegation {
    /// Set if a server has started this process.
    static let request = ProgramEnvironment.variables[SelfCheck.variable].flatMap { JSONValue(document: Array($0.utf8)) }.flatMap(
        SelfCheck.init)

    private static let socketFlag = "server.control-socket"

    /// Prints the result and returns the exit status.
    static func run(_ kind: SelfCheck.Kind, _ invocation: Invocation) -> Int32 {
        if request != nil { return tellServer(runHere(kind, invocation)) }
        // The server does not know this terminal, so it sends JSON.
        let columns = kind == .diagnose ? invocation.listingColumns(terminal: ControllingTerminal.outputColumns) : nil
        var invocation = invocation
        if columns != nil { invocation.flags.append(FlagValue(name: CommonFlags.output.name, value: "json")) }
        let outcome: SelfCheck.Outcome
        do throws(CommandFailure) {
            outcome = try askServer(kind, invocation) ?? runHere(kind, invocation)
        } catch {
            let warning = "this covers the default settings, not those of the running server: \(VisibleText.escaping(error.message))"
            outcome = runHere(kind, invocation, warning: invocation.configPath == nil ? warning : nil)
        }
        Output.complain(outcome.complaint)
        let fitted = columns.flatMap { Diagnosis(json: outcome.output)?.text(columns: $0) }
        return Output.print(fitted ?? outcome.output) ? outcome.status : 1
    }

    private static func runHere(_ kind: SelfCheck.Kind, _ invocation: Invocation, warning: String? = nil) -> SelfCheck.Outcome {
        do throws(CommandFailure) {
            if kind == .diagnose {
                let (text, status) = try ServerDiagnosis.run(invocation, warning: warning)
                return .init(output: text, status: status)
            }
            let note = request != nil ? "Checked by the running server, with its flags and as its user." : warning.map { "Warning: \($0)" }
            let text = try ServerCheck.run(invocation, environment: ProgramEnvironment.variables)
            return .init(output: text + (note.map { "# \($0)\n" } ?? ""))
        } catch {
            return .init(complaint: error.message + (request == nil ? "\n" : "\nChecked by the running server, as its user.\n"), status: 1)
        }
    }

    /// Nil if no running server is meant. Throws if one is, but does not run the check.
    private static func askServer(_ kind: SelfCheck.Kind, _ invocation: Invocation) throws(CommandFailure) -> SelfCheck.Outcome? {
        guard invocation.flags.allSatisfy({ ["output", "config.path", socketFlag].contains($0.name) }),
            let format = try? invocation.diagnosisOutput(), FileContents.isFileOrNothing(invocation.configPath ?? ""),
            let config = try? ControlCommand.target(of: invocation)
        else { return nil }
        guard let (_, info) = ControlCommand.info(config) else {
            let path = config.server.controlSocket.isEmpty ? ControlSocketPath.system : config.server.controlSocket
            if FileAccess.isMissing(path) { return nil }
            throw CommandFailure("no answer at \(path); run this as root")
        }
        let isSameVersion = info.text("version") == BuildInfo.version
        if kind == .check, !isSameVersion { return try checkForUpgrade(info, path: invocation.configPath) }
        var request = SelfCheck(kind)
        if let path = invocation.configPath {
            guard isSameVersion else { return nil }
            request.configPath = ProgramEnvironment.realPath(path) ?? path
        }
        (request.isJSON, request.isClockSynchronised) = (format == "json", SystemClock.isSynchronised)
        for path in ServerDiagnosis.kernelFiles { request.kernelFiles[path] = KernelFile.text(path) }
        let answer = try ControlCommand.answer(SelfCheck.command, config, request.json.allMembers, within: SelfCheck.timeMax + .seconds(5))
        guard let outcome = SelfCheck.Outcome(answer) else { throw CommandFailure("its answer has no result") }
        return outcome
    }

    /// Before an upgrade, the user wants the new program's opinion. Nil if `path` is not the server's file.
    private static func checkForUpgrade(_ info: JSONValue, path: String?) throws(CommandFailure) -> SelfCheck.Outcome? {
        let version = VisibleText.escaping(info.text("version"))
        guard let server = Int32(exactly: info.number("pid")).flatMap(ServerLaunch.init(pid:)) else {
            throw CommandFailure("it runs version \(version), and its process is not visible here; give this command its flags")
        }
        if let path, !server.reads(path) { return nil }
        guard FileContents.isFileOrNothing(server.check.configPath ?? "") else {
            throw CommandFailure("its --config.path is no regular file, so it can't be read again")
        }
        var note = "Checked by version \(BuildInfo.version), with the flags of the running server (\(version))."
        if !server.enterFolder() || server.environment == nil {
            note += " Its variables and working directory are hidden from this user, so yours were used."
        }
        do throws(CommandFailure) {
            let text = try ServerCheck.run(server.check, environment: server.environment ?? ProgramEnvironment.variables)
            return .init(output: "\(text)# \(note)\n")
        } catch {
            return .init(complaint: "\(error.message)\n\(note)\n", status: 1)
        }
    }

    /// The server hangs up when it has the whole line.
    private static func tellServer(_ outcome: SelfCheck.Outcome) -> Int32 {
        guard let loop = try? Loop(backend: .epoll), let lines = try? LineStream(loop, adopting: OwnedDescriptor(3), bytesMax: 0) else {
            return 1
        }
        var isOver = false
        lines.received = { _ in isOver = true }
        lines.send(outcome.json.documentBytes)
        while !isOver { loop.runTurn(until: .never) }
        return 0
    }
}
