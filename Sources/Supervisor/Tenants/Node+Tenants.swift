// The node's part in `upstream.tenants_dir`: applies changed files to the running workers.

import PikoConfig
import PikoControl
import PikoReactor
import PikoTelemetry

extension Node {
    /// The invocation's configuration with the tenants of its folder.
    func readConfigWithTenants() throws(ConfigError) -> ServerConfig {
        let config = try readConfig()
        // After an upgrade this program hasn't read the folder yet.
        tenantFolder.remember(setup.config.upstream.tenants, besides: config)
        refreshTenantFolder(config)
        return tenantFolder.adding(to: config)
    }

    /// Reads changed files of tenants.
    private func refreshTenantFolder(_ config: ServerConfig) {
        let environment = parts.invocation.expandsEnvironment ? ProgramEnvironment.variables : nil
        if tenantFolder.refresh(config.upstream.tenantsFolder, environment: environment, config) { hasChangedTenants = true }
    }

    /// Looks at the folder, and applies what has changed. Runs every few seconds.
    func refreshTenants() {
        guard change.isNone, machine.mayReload, !handover.isFrozen else { return }
        defer { tenantFolder.saveOwners(setup.config, log: log) }
        refreshTenantFolder(setup.config)
        guard hasChangedTenants else { return }
        hasChangedTenants = false
        var base = setup.config
        base.upstream.tenants.removeAll(where: \.isFromFile)
        let new = tenantFolder.adding(to: base)
        reportTenantProblems()
        guard new.upstream.tenants != setup.config.upstream.tenants else { return }
        isUpdatingTenants = true
        change = .preparing
        keySets.want(setup.config, new)
        keySets.whenTried { [unowned self] in
            guard machine.mayReload, !handover.isFrozen else { return endTenantUpdate() }
            var next = GenerationSetup(new, after: setup) { _ in true }
            next.credentials = setup.credentials
            applyTenants(next)
        }
    }

    private func applyTenants(_ new: GenerationSetup) {
        let changes = TenantChanges(from: setup.config.upstream.tenants, to: new.config.upstream.tenants)
        let (told, _) = tellWorkers(new, changed: []) { _ in true }
        change = .adapting(
            Adaptation(loop, waitingFor: told) { [unowned self] _ in
                keySets.want(new.config)
                log.info(.server, "tenants updated") {
                    $0.field("changed", changes.changed.prefix(Self.namesLoggedMax).map(\.id))
                    $0.field("removed", Array(changes.gone.prefix(Self.namesLoggedMax)))
                    $0.field("tenants", new.config.upstream.tenants.count)
                }
                endTenantUpdate()
            })
    }

    private func endTenantUpdate() {
        change = .none
        isUpdatingTenants = false
        let waiting = afterTenants
        afterTenants = []
        for run in waiting { run() }
    }

    private static let namesLoggedMax = 20

    /// Logs the errors in files of tenants, each once. An error without a tenant concerns the whole folder.
    func reportTenantProblems() {
        let problems = tenantFolder.problems
        for problem in problems where !reportedTenantProblems.contains(problem) {
            let text: StaticString =
                problem.tenant.isEmpty
                ? "folder of tenants can't be read; its tenants stay in effect"
                : "tenant's file rejected; its last good version stays in effect"
            log.error(.server, text) {
                if !problem.tenant.isEmpty { $0.field("tenant-id", problem.tenant) }
                $0.field("err", problem.text)
            }
        }
        reportedTenantProblems = problems
    }
}
