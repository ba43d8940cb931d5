// /api/v1/rules: lists every rule in force, and changes those that are records of their own.

import PikoBase
import PikoConfig
import PikoControl
import PikoDocuments
import PikoJSON
import PikoOwners
import PikoRecords
import PikoServerSettings
import PikoText

struct RuleOperations: OperationSource {
    let records: RecordStore
    let lifecycle: Lifecycle
    let registry: Registry
    let guards: GuardTable
    let shared: SharedSettings
    let owners: OwnerService

    private static let countMax = 1_024
    private static let bytesMax = 32_768

    var operations: [Operation] {
        [
            Operation("listRules", .get("rules"), parameters: ListQuery.parameters(), "List the rules in force at this node.", run: list),
            Operation(
                "addRule", .post("rules"), audit: "rule.add",
                "Guard the endpoints of a pattern. If it has a rule already, its guards stay and its lists grow.", run: add),
            Operation(
                "removeRule", .delete("rules/{name}"), audit: "rule.remove", "Remove the rule that was added for a pattern.", run: remove),
        ]
    }

    private var config: ServerConfig { lifecycle.setup.config }

    private var inForce: [RuleDocument] {
        let added = guards.lists.flatMap { list in list.entries.map { RuleDocument($0, from: list.source, tenant: list.tenant) } }
        let ofTenants = config.upstream.tenants.flatMap { tenant in
            tenant.endpoints.map { RuleDocument($0, from: .tenant, tenant: tenant.id) }
        }
        return added + config.rules.endpoints.map { RuleDocument($0, from: .settings) } + ofTenants + addressLists
    }

    private var addressLists: [RuleDocument] {
        let ofPorts = config.proxy.ports.map { RuleDocument(.init($0.entrance), match: "port \($0.address.numbers.lowerBound)") }
        let ofTenants = config.upstream.tenants.map { RuleDocument($0.proxyAccess, tenant: $0.id) }
        return ([RuleDocument(.init(config.proxy.entrance))] + ofPorts + ofTenants).compactMap(\.self)
    }

    private func list(_ call: Call<NoInput, Page<RuleDocument>>) throws {
        let query = try ListQuery(call.query)
        let found = inForce.enumerated().filter { query.matches([$1.match, $1.summary]) }
        // Keys of one length keep the order of each list.
        call.reply(query.page(found, key: { "\(10_000_000 + $0.offset)" }, document: \.element))
    }

    /// Patterns ignore case.
    private static func key(_ pattern: String) -> RecordKey {
        RecordKey(.rule, String(decoding: ASCII.lowercased(pattern.utf8), as: UTF8.self))
    }

    /// The tenants that a pattern names. Their names differ only in case.
    private func tenants(namedBy pattern: String) -> [String] {
        let wanted = NameSearch.tenant(pattern).lowercased()
        return wanted.isEmpty ? [] : config.upstream.tenants.map(\.id).filter { $0.lowercased() == wanted }
    }

    private func add(_ call: Call<RuleRequest, RuleDocument>) throws {
        let named = tenants(namedBy: call.input.match)
        if named.count > 1, let other = named.first(where: { $0 != NameSearch.tenant(call.input.match) }) {
            let reason = "patterns ignore case, so it would also cover the tenant \"\(other)\""
            throw Refusal(.conflict, field: "match", "\(reason); add the guard to endpoints in the tenant's own settings")
        }
        let key = Self.key(call.input.match)
        let former = GuardTable.rules(in: records[key])
        let rule = try rule(for: call.input, after: former)
        if let refusal = records.refusal { throw Refusal(.conflict, refusal.description) }
        if let node = records.standing.formerVersions.first {
            throw Refusal(.conflict, "node \(node) runs a version that would ignore the rule; upgrade it, or use piko server apply")
        }
        guard !former.isEmpty || records.map.count(of: .rule) < Self.countMax else {
            throw Refusal(.conflict, "there are \(Self.countMax) rules already; merge some with *")
        }
        var changes: [RecordChange] = [.restrict(key, Array(rule.settingText.utf8))]
        do throws(ConfigError) {
            if shared.recorded?.isBaseCurrent(hasBarrier: true) != true { changes += try shared.changes(for: [:], addsRule: true) }
        } catch {
            throw Refusal(.conflict, error.message)
        }
        var answer = RuleDocument(rule, from: .rule)
        for warning in warnings(about: rule) { answer.receipt.warn(warning) }
        var entry = AuditEntry(values: call.input.json)
        entry.object = rule.match
        records.write(changes, isBestEffort: true) { [answer, entry] in call.reply(answer, isNew: former.isEmpty, audit: entry, after: $0) }
    }

    private func rule(for request: RuleRequest, after former: [EndpointRule]) throws(Refusal) -> EndpointRule {
        func joined(_ given: [String]?, _ old: [String]) -> [String] { Set(old + (given ?? [])).sorted() }
        // Rules that several nodes have added at once all apply, so joining their lists would admit more than the request names.
        let addresses = former.map(\.access.allow).reduce([], StrictestValue.intersection)
        let logins = former.filter(\.hasLogin).map(\.login)
        let people = logins.map(\.people)
        guard logins.allSatisfy({ $0 == logins[0] }) else {
            throw Refusal(.conflict, field: "match", "several nodes gave it different logins at the same time; remove its rule first")
        }
        let needsToken = request.requiresToken == true || former.contains(where: \.requiresToken)
        let values: [(field: String, key: String, texts: [String])] = [
            ("match", "match", [request.match]),
            ("allow_ip", "access.allow", joined(request.addresses, addresses)),
            ("require_token", "token", needsToken ? ["required"] : []),
            ("allow_email", "login.emails", joined(request.emails, people.flatMap(\.emails))),
            ("allow_domain", "login.email_domains", joined(request.domains, people.flatMap(\.domains))),
        ]
        var rule = EndpointRule()
        for (field, key, texts) in values {
            for text in texts {
                do throws(SettingError) {
                    try rule.assign(text, to: key)
                } catch {
                    throw Refusal(field: field, "\"\(text)\" \(error.message)")
                }
            }
        }
        if rule.hasLogin {
            guard let provider = config.rules.providers.first else {
                let field = rule.login.people.emails.isEmpty ? "allow_domain" : "allow_email"
                throw Refusal(.conflict, field: field, "this server has no login; set login.providers first (docs/visitors.md)")
            }
            // An endpoint has only one provider.
            let ofTenant = config.upstream.tenants.first { $0.id == NameSearch.tenant(rule.match) }?.endpoints ?? []
            let beside = (config.rules.endpoints + ofTenant).first {
                $0.hasLogin && EndpointPattern($0.match).mayOverlap(EndpointPattern(rule.match))
            }
            rule.login.provider = logins.first?.provider ?? beside?.login.provider ?? provider.id
        }
        if let problem = rule.problem ?? RulesConfig.problem(ofAdded: rule, config) { throw Refusal(field: "match", problem) }
        if let host = DomainName.normalised(rule.match), host.contains("."), !isServed(rule), owners.owner(ofHost: host) != nil {
            throw Refusal(field: "match", "\"\(host)\" is a host, but a rule takes an endpoint's name; find it with piko explain \(host)")
        }
        guard rule.settingText.utf8.count <= Self.bytesMax else { throw Refusal(field: "match", "its rule is too long; merge its lists") }
        return rule
    }

    private func isServed(_ rule: EndpointRule) -> Bool {
        let served = registry.routes.localCounts.map(\.endpoint) + registry.routes.remote.endpoints
        return served.contains(where: EndpointPattern(rule.match).matches)
    }

    private func warnings(about rule: EndpointRule) -> [String] {
        var warnings: [String] = []
        if !isServed(rule) {
            warnings.append("no connected endpoint matches \"\(rule.match)\"; check its spelling")
        }
        if let old = registry.processes.workers.first(where: {
            $0.link.hasGreeted && !$0.link.features.contains(ControlFeatures(field: .guards))
        }) {
            warnings.append("worker \(old.worker) is from before the upgrade, and ignores the rule for the connections that it still has")
        }
        return warnings
    }

    private func remove(_ call: Call<NoInput, DoneDocument>) throws {
        let key = Self.key(call.name)
        let other = inForce.first { $0.source != .rule && Self.key($0.match) == key }
        let place = other?.source == .tenant ? "the tenant's settings" : "the server's file or with piko server apply"
        guard records.value(key) != nil else {
            if other == nil { throw Refusal(.unknown, "no rule has the pattern \(call.name); list them with piko rules list") }
            throw Refusal(.conflict, "the rule for \(call.name) was not added here; change it in \(place)")
        }
        let written = GuardTable.rules(in: records[key]).map { NameSearch.tenant($0.match) }
        if tenants(namedBy: call.name).count > 1, !written.contains(NameSearch.tenant(call.name)), let tenant = written.first {
            throw Refusal(.conflict, "that rule was added for the tenant \"\(tenant)\"; spell it as piko rules list does")
        }
        var answer = DoneDocument()
        if other != nil { answer.receipt.warn("another rule for \(call.name) still applies; change it in \(place)") }
        records.write([.delete(key)]) { [answer] in call.reply(answer, after: $0) }
    }
}
