// `piko server setup`: turns the Debian package's service into a public server.

internal import PikoConfig
internal import PikoHelpers
internal import PikoJSON
internal import PikoReactor
internal import PikoServerSettings

/// Configures the service, and waits until users can reach it.
enum SetupCommand {
    static let dryRun = FlagSpec(
        name: "dry-run", placeholder: "BOOL", isTruth: true, help: "Only check the flags, and say whether the service would restart.")

    /// Whether `piko server --domain` means the packaged service. That service runs from the installation on and holds the ports
    /// that a second server would need. Once someone has configured it, only `piko server setup` changes it.
    static func isMeant(by invocation: Invocation) -> Bool {
        let flags = Set(invocation.flags.map(\.name))
        return flags.contains("domain") && flags.isDisjoint(with: ["config.path", "admin.bind-addr", "server.control-socket"])
            && PackagedService.isThisProgram && (PackagedService.runsUntouched || PackagedService.hasFiles(of: invocation))
    }

    static func run(_ invocation: Invocation) throws(CommandFailure) -> String {
        let packaged = try PackagedService()
        let config = try ConfigurationFile.load(ServerConfig.self, invocation, environment: [:])
        try ServerCheck.checkFiles(config)
        try DomainReadiness.checkNameServer(config)
        if try ApplyCommand.isSet(dryRun.name, invocation) { return try preview(invocation) }
        var service = config
        service.server.controlSocket = ControlSocketPath.system
        let output = ChangeOutput(invocation)
        var isChanged = true
        if try PackagedService.runs(invocation) {
            packaged.finish()
            output.say("The service already runs with these settings.\n")
            // The operator may have replaced a key's file, or mended DNS or a firewall.
            isChanged = try !ControlCommand.answer("reload", service, within: ControlCommand.changeTimeMax).items("changed").isEmpty
            retryFailedOrders(service)
        } else {
            let former = PackagedService.installedConfig() ?? config
            output.say(try packaged.uninterrupted { () throws(CommandFailure) in try packaged.configure(invocation) })
            if let warning = AgentHostChange.warning(from: former.upstream.host, to: config.upstream.host) {
                Output.complain("warning: \(warning)\n")
            }
            if let advice = TCPPressure.advice { output.say(advice) }
        }
        let missing = DomainReadiness.wait(for: service)
        var lines = summary(of: config.server.domain, missing: missing)
        if missing.isEmpty, !config.proxy.tls.isEnabled {
            lines = "Set up your reverse proxy and its certificate (docs/gateways.md). Then invite a user:\n  piko users invite NAME\n"
        }
        return output.result(lines, changed: isChanged, JSONValue(fields: ["missing": JSONValue(strings: missing)]))
    }

    private static func preview(_ invocation: Invocation) throws(CommandFailure) -> String {
        let wouldRestart = try !PackagedService.runs(invocation)
        let lines =
            wouldRestart
            ? "This would write the flags to the service's file, and restart it. Nothing has changed.\n"
            : "The service already runs with these settings.\n"
        return ChangeOutput(invocation).result(lines, changed: wouldRestart, JSONValue(fields: ["missing": JSONValue(strings: [])]))
    }

    /// A retry is an audit event, so it is not asked for without a reason.
    private static func retryFailedOrders(_ service: ServerConfig) {
        let certificates = (try? ControlCommand.answer("certificates", service))?.items("certificates") ?? []
        guard certificates.contains(where: { $0.text("state") == "ordering" || !$0.text("last_error").isEmpty }) else { return }
        _ = try? ControlCommand.answer("certificates", service, [JSONMember("retry", .bool(true))])
    }

    /// The outcome, and what to do next.
    static func summary(of domain: String, missing: [String]) -> String {
        if missing.isEmpty { return "\(domain) has its DNS records and a certificate. Invite a user:\n  piko users invite NAME\n" }
        if DomainReadiness.isOnlyWildcard(missing, of: domain) {
            return """
                The server works, but its wildcard certificate is missing:
                  \(missing.joined(separator: "\n  "))
                Without it, each endpoint's name appears in public certificate logs. Try again, check the result, and invite a user:
                  piko server certificates --retry
                  piko server certificates
                  piko users invite NAME

                """
        }
        return """
            Users can't reach the server yet:
              \(missing.joined(separator: "\n  "))
            Point \(domain) and *.\(domain) at this machine, and open ports 80 and 443. Then check again, and invite a user:
              piko server certificates --retry
              piko server diagnose
              piko users invite NAME

            """
    }
}
