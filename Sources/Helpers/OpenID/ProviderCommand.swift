// What `piko server diagnose` checks about login providers.

internal import PikoAuthentication
internal import PikoConfig
internal import PikoHelperJobs
package import PikoServerSettings
package import PikoTelemetry

package enum ProviderCommand {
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
                let client = try ProviderClient(
                    LoginJob(provider, callbackURL: rules.callbackURL), ProviderClient.web(for: provider), within: .seconds(10))
                _ = try client.url("token_endpoint")
                checks.append(.init(name, .ok, "logs in at \(try client.url("authorization_endpoint")); keys: \(try client.keys().count)"))
            } catch {
                checks.append(.init(name, .fail, error.message, hint: "check the provider's issuer, and that this machine can reach it"))
            }
        }
        return checks
    }
}
