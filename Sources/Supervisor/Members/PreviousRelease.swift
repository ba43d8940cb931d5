// All that this release does only because the previous one may run beside it. Each release empties `PreviousRelease`, and the compiler
// then finds the code that has lost its reason. See CONTRIBUTING.md. Pure.

internal import PikoBase
internal import PikoConfig
internal import PikoControl
internal import PikoDocuments
internal import PikoFeatureSeam
internal import PikoGossip
internal import PikoNodeState
internal import PikoServerSettings

/// How version 0.12.0 differs from this one.
enum PreviousRelease {
    /// Its workers refuse a bundle of credentials with summaries or numbers of pairs.
    static func needsWholeBundles(workerVersion: String) -> Bool { ReleaseNumber(version: workerVersion) ?? .oldest < .own }

    // MARK: Rules and routes

    /// A key of the routes that it can't read. It blocks such a tenant, or serves nobody.
    static func cannotRead(_ routes: [HostRoute]) -> String? { routes.lazy.compactMap(\.plan.firstKey).first.map { "routes.\($0)" } }

    static func cannotRead(_ tenant: TenantConfig) -> String? { cannotRead(tenant.endpoints) ?? cannotRead(tenant.routes) }

    /// A key of the rules that it can't read. It closes the endpoints of such a rule, blocks such a tenant, or doesn't start.
    static func cannotRead(_ rules: [EndpointRule]) -> String? { rules.addsUp ? RuleKey.rules : rules.compactMap(\.keyOnlyOfRules).first }

    /// The same for a server's settings, with its tenants.
    static func cannotRead(_ config: ServerConfig) -> String? { unreadableKeys(config).first }

    /// One for each list that has any.
    static func unreadableKeys(_ config: ServerConfig) -> [String] {
        let tenants = config.upstream.tenants.lazy
        let keys = [
            config.rules.issuers.isEmpty ? nil : TokenIssuer.key, cannotRead(config.proxy.routes).map { "proxy.\($0)" },
            cannotRead(config.rules.endpoints) ?? tenants.compactMap { cannotRead($0.endpoints) }.first,
            tenants.compactMap { tenant in cannotRead(tenant.routes).map { "\($0) of the tenant \(tenant.id)" } }.first,
        ]
        return keys.compactMap(\.self)
    }

    /// The same for shared settings, which a node's own file may hide.
    static func cannotRead(_ values: SettingValues) -> String? {
        if values.texts[TokenIssuer.key] != nil { return TokenIssuer.key }
        for (path, texts) in values.texts where path.hasSuffix(".routes") {
            let routes = texts.filter { $0.utf8.contains(UInt8(ascii: "?")) }.compactMap { try? HostRoute(settingText: $0) }
            if let key = cannotRead(routes) { return path.dropLast("routes".count) + key }
        }
        return cannotRead(values.rules + values.tenantRules.flatMap { $0.rules })
    }

    /// Its workers stay after an upgrade until their last connection ends. They close the endpoints of `rules`, as its nodes do.
    static func settings(_ settings: [PikoControl.Setting], forWorkerOf version: String) -> [PikoControl.Setting] {
        guard ReleaseNumber(version: version) == .previous else { return settings }
        return settings.filter { !$0.key.hasPrefix(TokenIssuer.key) }.map { setting in
            guard setting.key == RuleKey.rules else { return setting }
            return PikoControl.Setting(key: RuleKey.endpoints, value: closing(GuardList.entry(setting.value)).settingText)
        }
    }

    static func settings(of tenant: TenantConfig, forWorkerOf version: String) -> TenantConfig {
        guard ReleaseNumber(version: version) == .previous else { return tenant }
        var readable = tenant
        if tenant.endpoints.addsUp { readable.endpoints = tenant.endpoints.map(closing) }
        readable.routes = routes(tenant.routes, forWorkerOf: version)
        return readable
    }

    /// They send every request of a route to its `endpoint_id`.
    static func routes(_ routes: [HostRoute], forWorkerOf version: String) -> [HostRoute] {
        guard ReleaseNumber(version: version) == .previous else { return routes }
        return routes.map { route in
            var plain = route
            plain.plan = RoutePlan()
            return plain
        }
    }

    private static func closing(_ rule: EndpointRule) -> EndpointRule {
        var closed = EndpointRule.closed
        closed.match = rule.match
        return closed
    }

    // MARK: Upgrades

    /// Its workers announce this field, and those of earlier releases don't.
    private static let newestField = ControlFeatures(field: .stoppedSession)

    /// Why a live upgrade must not begin: the running program, one of its workers or another node is older than the previous release.
    static func obstacle(toTakingOver state: TakenState, members: [GossipNode]) -> String? {
        if ReleaseNumber(version: state.writtenBy) ?? .oldest < .previous {
            let need = "a live upgrade needs version \(BuildInfo.previousVersion), not \(state.writtenBy)"
            return "\(need); upgrade to that one first, or restart the server"
        }
        if let worker = state.workers.first(where: { !$0.features.contains(newestField) }) {
            let ways = "wait until it has ended, set reload.drain_timeout, or restart the server"
            return "worker \(worker.worker) still runs version \(worker.version); \(ways)"
        }
        let live = members.filter { $0.status == .active || $0.status == .draining }
        return live.first(where: \.isTooOld)?.upgradeAdvice
    }
}

extension Roster {
    /// The live members that run a release before the previous one.
    var tooOld: [MemberRecord] { live.map(\.member).filter(\.isTooOld) }

    /// Includes the members that are down, because they may return.
    var memberOfEarlierRelease: Entry? { others.first { $0.member.release < .own } }

    /// Refuses a change that the previous release could not apply, while a member runs it.
    func requireOwnRelease(for field: String) throws(Refusal) {
        guard let node = memberOfEarlierRelease else { return }
        throw Refusal(.conflict, field: field, "node \(label(node.id)) runs a version that can't apply this; upgrade it first")
    }

    /// The same for the settings of a server. `key`: one that the previous release can't read, or nil.
    func requireOwnRelease(forSetting key: String?) throws(ConfigError) {
        guard let key, let node = memberOfEarlierRelease else { return }
        throw ConfigError("\(key): node \(label(node.id)) runs a version that can't apply this; upgrade it first")
    }
}
