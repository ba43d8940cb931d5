// The commands for a server with a domain.

import PikoConfig
import PikoServerSettings

/// `piko server setup`.
enum DomainCommands {
    static let setup: CommandSpec = {
        var spec = CommandSpec(
            name: "setup", summary: "Make the Debian package's service a public server.",
            details: """
                Writes these flags to /etc/piko/server.yaml, lets the service use ports 80 and 443, and restarts it. The previous file \
                is kept beside the new one, and comes back if the service does not start. If the service already runs with these flags, \
                it only reloads, and retries its certificates. Repeat the command to finish an interrupted setup. Needs root.
                """,
            command: .serverSetup, flags: [ChangeOutput.flag, SetupCommand.dryRun] + ServerConfig.keys.map(FlagSpec.init),
            needsOneOf: ["domain"],
            examples: [
                ExampleSpec("piko server setup --domain piko.example.com --acme.accept-terms", "Use Let's Encrypt:"),
                ExampleSpec("piko server setup --domain piko.example.com --acme.accept-terms --dry-run", "See whether it would restart:"),
            ])
        spec.briefFlags = [
            ArgumentSpec(name: "--domain NAME", help: "NAME and *.NAME must point at this machine."),
            ArgumentSpec(name: "--acme.accept-terms", help: "Accept the CA's terms, and get certificates from it."),
            ArgumentSpec(name: "--proxy.tls.cert FILE", help: "Use your own certificate, with --proxy.tls.key FILE."),
            ArgumentSpec(name: "--dry-run", help: SetupCommand.dryRun.help),
            ArgumentSpec(name: "--json", help: "Print JSON, which says whether something has changed."),
        ]
        return spec
    }()
}
