// /api/v1/rules: lists every rule in force, and changes those that are records of their own.

import PikoBase
import PikoConfig
import PikoControl
import PikoDocuments
import PikoFeatureSeam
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
    let reporter: AccessReporter

    private static let countMax = 1_024

    var operations: [Operation] {
        [Operation("listRules", .get("rules"), parameters: ListQuery.parameters(), "List the rules in force at this node.", run: list)]
            + Operation.withDryRun(
                "addRule", Operation.Route.post, "rules", audit: "rule.add",
                "Guard the endpoints of a pattern. If it has a rule already, its other keys stay and its lists grow.", run: add)
            + Operation.withDryRun(
                "setRule", Operation.Route.put, "rules/{name}", audit: "rule.set",
                "Replace the rule of a pattern in one step, or add it.", run: set)
            + Operation.withDryRun(
                "removeRule", Operation.Route.delete, "rules/{name}", audit: "rule.remove",
                "Remove the rule that was added for a pattern.", run: remove)
    }

    private var config: ServerConfig { lifecycle.setup.config }

    private var inForce: [RuleDocument] {
        let added = guards.lists.flatMap { list in list.entries.map { RuleDocument($0, in: list) } }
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

    private func add(_ call: Call<RuleRequest, RuleDocument>, _ mode: ChangeMode) throws {
        try write(call.input, replaces: false, call, mode)
    }

    private func set(_ call: Call<RuleSettings, RuleDocument>, _ mode: ChangeMode) throws {
        let request = try RuleRequest(checking: call.input.json.updating(fields: ["match": .string(call.name)]))
        try write(request, replaces: true, call, mode)
    }

    private func write<Input>(_ request: RuleRequest, replaces: Bool, _ call: Call<Input, RuleDocument>, _ mode: ChangeMode) throws {
        let key = Self.key(request.match)
        let former = GuardTable.rules(in: records[key])
        let draft = RuleDraft(request: request, former: former, replaces: replaces, config: config)
        let added = try draft.rule()
        if let key = PreviousRelease.cannotRead([added.rule]) { try records.roster.requireOwnRelease(for: key) }
        let before = baseline(of: EndpointPattern(added.rule.match))
        try check(pattern: added.rule.match, isNew: former.isEmpty)
        let changes = try self.changes(storing: added, at: key, isNew: former.isEmpty)
        let after = map(before.map, replacing: key, with: added)

        var answer = RuleDocument(added.rule, in: added.list)
        let result = RuleResult(of: added, in: after, before)
        answer.result = result.sentence
        answer.receipt.isChanged = former.map(\.storedText) != [added.storedText]
        if before.endpoints.isEmpty { answer.receipt.warn("no connected endpoint matches \"\(added.rule.match)\"; check its spelling") }
        for warning in draft.warnings(about: added) { answer.receipt.warn(warning) }
        if let warning = result.warning { answer.receipt.warn(warning) }
        if mode == .dryRun { return reporter.compare(before, with: after) { [answer] in call.reply(answer.reporting($0, of: mode)) } }
        var entry = AuditEntry(values: request.json)
        entry.object = added.rule.match
        entry.isChange = answer.receipt.isChanged == true
        records.write(changes, isBestEffort: true) { [answer, entry] outcome in
            reporter.compare(before, with: after) { report in
                call.reply(answer.reporting(report, of: mode), isNew: former.isEmpty, audit: entry, after: outcome)
            }
        }
    }

    /// A rule for an Ingress's wildcard also covers the hosts below it.
    private func baseline(of pattern: EndpointPattern) -> AccessReporter.Baseline {
        let names = reporter.current.owners
        return reporter.baseline { pattern.matches($0) || names.wildcardIngress(above: $0).map(pattern.matches) == true }
    }

    private func check(pattern: String, isNew: Bool) throws(Refusal) {
        let named = tenants(namedBy: pattern)
        if named.count > 1, let other = named.first(where: { $0 != NameSearch.tenant(pattern) }) {
            let reason = "patterns ignore case, so it would also cover the tenant \"\(other)\""
            throw Refusal(.conflict, field: "match", "\(reason); add the guard to rules in the tenant's own settings")
        }
        if isNew, let mistake = owners.patternCheck(config).mistake(in: pattern) { throw Refusal(field: "match", mistake) }
    }

    private func changes(storing added: AddedRule, at key: RecordKey, isNew: Bool) throws(Refusal) -> [RecordChange] {
        if let refusal = records.refusal { throw Refusal(.conflict, refusal.description) }
        guard !isNew || records.map.count(of: .rule) < Self.countMax else {
            throw Refusal(.conflict, "there are \(Self.countMax) rules already; merge some with *")
        }
        return [.restrict(key, Array(added.storedText.utf8))]
    }

    private func remove(_ call: Call<NoInput, DoneDocument>, _ mode: ChangeMode) throws {
        let key = Self.key(call.name)
        let other = inForce.first { $0.source != .rule && Self.key($0.match) == key }
        let place = other?.source == .tenant ? "the tenant's settings" : "the server's file or with piko server apply"
        guard records.value(key) != nil else {
            if other == nil { throw Refusal(.unknown, "no rule has the pattern \(call.name); list them with piko rules list") }
            throw Refusal(.conflict, "the rule for \(call.name) was not added here; change it in \(place)")
        }
        let written = GuardTable.rules(in: records[key]).map { NameSearch.tenant($0.rule.match) }
        if tenants(namedBy: call.name).count > 1, !written.contains(NameSearch.tenant(call.name)), let tenant = written.first {
            throw Refusal(.conflict, "that rule was added for the tenant \"\(tenant)\"; spell it as piko rules list does")
        }
        var answer = DoneDocument()
        if other != nil { answer.receipt.warn("another rule for \(call.name) still applies; change it in \(place)") }
        let before = baseline(of: EndpointPattern(call.name))
        let after = map(before.map, replacing: key, with: nil)
        if mode == .dryRun { return reporter.compare(before, with: after) { [answer] in call.reply(answer.reporting($0, of: mode)) } }
        records.write([.delete(key)]) { [answer] outcome in
            reporter.compare(before, with: after) { call.reply(answer.reporting($0, of: mode), after: outcome) }
        }
    }

    private func map(_ before: AccessMap, replacing key: RecordKey, with rule: AddedRule?) -> AccessMap {
        let former = GuardTable.rules(in: records[key]).map(\.list)
        var lists = before.guards.filter { !former.contains($0) }
        if let rule { lists.insert(rule.list, at: before.guards.firstIndex(where: former.contains) ?? lists.count) }
        return before.with(guards: lists)
    }
}
