// `piko ask-provider`: what the supervisor starts to talk to a login provider. It parses what strangers send, so it gives up its privileges
// first. `piko server diagnose` makes the same checks.

internal import PikoAuthentication
internal import PikoConfig
internal import PikoHelperJobs
internal import PikoReactor
package import PikoServerSettings
package import PikoTelemetry

package enum ProviderCommand {
    /// Does the job and returns the exit status. Nil if the words are for another command.
    package static func run(_ words: [String]) -> Int32? {
        guard words.count == 3, words[0] == LoginHelper.word, let time = Int64(words[1]) else { return nil }
        var answer: [UInt8]
        do {
            let user = words[2] == "-" ? nil : UserIdentity(text: words[2])
            guard user != nil || words[2] == "-",
                let job = ProgramEnvironment.variables[LoginHelper.variable].flatMap(LoginHelper.init(text:))
            else { throw CommandFailure("this command is only for the server") }
            try Confinement.dropPrivileges(user)
            let client = try ProviderClient(job.provider, within: .milliseconds(time))
            answer = [KeySetHelper.found]
            answer += (job.code.isEmpty ? try client.url("authorization_endpoint") : try client.redeem(job).text).utf8
        } catch {
            answer = [KeySetHelper.failed] + ((error as? CommandFailure)?.message ?? "\(error)").utf8
        }
        return InheritedOutput.write(descriptor: 3, bytes: answer.span) && answer[0] == KeySetHelper.found ? 0 : 1
    }

    /// The checks of `piko server diagnose`.
    package static func checks(_ config: ServerConfig) -> [Diagnosis.Check] {
        let rules = config.rules
        if rules.providers.isEmpty { return [] }
        var checks = [Diagnosis.Check("login callback", .ok, "register \(rules.callbackURL) as the redirect URI at each provider")]
        if config.proxy.publicURL.isEmpty, config.proxy.routes.isEmpty, config.upstream.tenants.isEmpty,
            config.upstream.tenantsFolder.isEmpty
        {
            checks.append(
                .init("login hosts", .warn, "a login only returns to hosts that the configuration names", hint: "set proxy.public_url"))
        }
        for provider in rules.providers {
            let name = "provider \(provider.id)"
            do throws(CommandFailure) {
                let client = try ProviderClient(provider, within: .seconds(10))
                _ = try client.url("token_endpoint")
                checks.append(.init(name, .ok, "logs in at \(try client.url("authorization_endpoint")); keys: \(try client.keys().count)"))
            } catch {
                checks.append(.init(name, .fail, error.message, hint: "check the provider's issuer, and that this machine can reach it"))
            }
        }
        return checks
    }
}
