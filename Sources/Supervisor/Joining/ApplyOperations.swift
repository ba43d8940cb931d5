// `piko server apply`: changes the cluster's shared settings, and says what that does.

import PikoBase
import PikoConfig
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoJSON
import PikoNodeState
import PikoOwners
import PikoReactor
import PikoRecords
import PikoServerSettings

/// Every node checks the new settings, and this node reloads with them, before they become records.
struct ApplyOperations: OperationSource {
    /// A checked change.
    private struct Plan {
        let before: SettingsRecords
        let formerReferences: Set<OwnerReference>
        let bundle: SettingsBundle
        let patch: FieldRecords.Fields
        let config: ServerConfig
        let baseline: AccessReporter.Baseline
        var answer = ApplyAnswer()
        var setsAdminHost = false
    }

    let parts: NodeParts
    let editor: SettingsEditor
    let shared: SharedSettings
    let ledger: ReferenceLedger
    let tenants: TenantStore
    let reporter: AccessReporter
    let registry: Registry
    let owners: OwnerService

    /// Only these keys can take a name from a user, a tenant or a claim.
    private static let namingKeys = ["proxy.routes", "proxy.ports", "proxy.public_url", "upstream.tenants", "upstream.host", "login.host"]

    /// A dry run is a command of its own, because a server that ignored a field would apply the settings.
    var operations: [Operation] {
        [editor.operation("apply", apply), editor.operation("apply-plan", describe)]
            + Operation.withDryRun(
                "applySettings", Operation.Route.post, "settings", for: .deployer, audit: "settings.apply",
                "Change the shared routes, ports and rules, for piko server apply. It needs a key made with --deploy.", run: serve)
    }

    private func serve(_ call: Call<ApplyRequest, ApplyAnswer>, _ mode: ChangeMode) {
        func reply(_ outcome: JSONValue) {
            let error = ErrorDocument(outcome).message
            guard error.isEmpty else { return call.refuse(Refusal(.invalid, error)) }
            let answer = ApplyAnswer(outcome)
            call.send(Reply(outcome, status: answer.failure != nil && call.input.confirms(answer) ? 202 : 200))
        }
        editor.awaitTurn(for: call, reply: reply) { request, turn throws(ConfigError) in
            if mode == .write { try apply(request, turn) } else { try describe(request, turn) }
        }
    }

    private func describe(_ request: ApplyRequest, _ turn: SettingsEditor.Turn) throws(ConfigError) {
        checkAtPeers(try plan(request, by: turn.caller), turn) { plan throws(ConfigError) in replyWithForecast(plan, turn) }
    }

    private func replyWithForecast(_ plan: Plan, _ turn: SettingsEditor.Turn) {
        turn.end()
        reply(plan.answer, comparing: plan.baseline, with: forecast(plan), turn)
    }

    /// What a reload with the plan's settings would put into force.
    private func forecast(_ plan: Plan) -> AccessMap {
        let map = plan.baseline.map.with(tenants.intended(after: plan.config))
        guard plan.patch["endpoints"] != nil else { return map }
        // The new list replaces those of concurrent writes, and applies beside a list in the node's own file.
        let others = map.guards.filter { $0.tenant != nil || $0.source != .shared && $0.source != .concurrent }
        return map.with(guards: [GuardList(plan.bundle.values.rules, from: .shared)] + others)
    }

    private func reply(_ answer: ApplyAnswer, comparing before: AccessReporter.Baseline, with after: AccessMap, _ turn: SettingsEditor.Turn)
    {
        reporter.compare(before, with: after) { report in
            var answer = answer
            answer.report = report
            turn.reply(answer.json)
        }
    }

    private func apply(_ request: ApplyRequest, _ turn: SettingsEditor.Turn) throws(ConfigError) {
        checkAtPeers(try plan(request, by: turn.caller), turn) { plan throws(ConfigError) in
            if !request.confirms(plan.answer) {
                var refused = plan
                refused.answer.failure = "nothing has changed, because the settings leave out a guard"
                return replyWithForecast(refused, turn)
            }
            guard try shared.current() == plan.before.bundle else { throw Self.overtaken }
            try editor.reload(with: plan.bundle.stateFiles(as: StoredSettings.sharedName)) { failure in
                if let failure { turn.fail(failure) } else { publish(plan, turn) }
            }
        }
    }

    private static var overtaken: ConfigError { ConfigError("someone else has just changed the settings; try again") }

    private func plan(_ request: ApplyRequest, by caller: Caller) throws(ConfigError) -> Plan {
        if let refusal = parts.records.refusal { throw ConfigError(refusal.description) }
        let given = try SharedKeys.bundle(request.settings)
        let records = try shared.records()
        let before = records.bundle
        let stored = try editor.read()
        let usable = stored.sharedPart(of: given.values)
        // Someone who names one address does not mean that all nodes listen on every address.
        let masked = usable.filter { !usable[$0].hasPrefix(":") || usable[$0] == given.values[$0] }
        let part = try SettingsDiff.unmasking(masked, by: before.values)
        // Unlike a null, a pruned list is left out, so its guards need a confirmation.
        let removed =
            request.removed + SettingCollection.keys.filter { request.pruned?.contains($0) == true && before.values.texts[$0] != nil }
        var values = before.values.removing(removed).merging(part)
        // An empty list is the default, and its key alone would prevent a rollback.
        if values.under(TokenIssuer.key).texts.count == 1 { values = values.removing([TokenIssuer.key]) }
        if caller.role < .controlSocket { try Self.refuseOtherSettings(values, after: before.values) }
        if PreviousRelease.cannotRead(before.values) == nil || PreviousRelease.cannotRead(part) != nil {
            try parts.records.roster.requireOwnRelease(forSetting: PreviousRelease.cannotRead(values))
        }
        if values["server.domain"].isEmpty, !before.values["server.domain"].isEmpty {
            throw ConfigError("server.domain: can't be removed, because the nodes would admit anyone")
        }
        if values["cluster.id"] != before.values["cluster.id"], values["cluster.id"] != editor.running.cluster.id {
            throw ConfigError("cluster.id: can't be changed, because each node would lose the others at its next start")
        }
        let bundle = try SettingsBundle(values, files: before.files.merging(given.files) { $1 })
        try SharedKeys.checkSize(bundle)
        let setup = try editor.check(bundle)
        let config = setup.config
        try refuseOverlaps(values, after: before.values)
        try refuseMistakenPatterns(values, after: before.values, config)
        if tenants.unmovedKey == nil || !part.tenantKeys.isEmpty { try config.refuseUnmovedTenants() }
        try SharedTenantKey.check(config, after: editor.running)

        var named = part.keys.map(SettingsBundle.field) + removed
        // Naming a key also settles concurrent writes of it.
        if caller.role < .controlSocket { named = SettingCollection.keys.filter { SettingValues.isKey($0, in: named) } }
        let patch = records.document.patch(to: bundle.fields) { SettingValues.isKey($0, in: named) }
        var plan = Plan(
            before: records, formerReferences: ledger.references, bundle: bundle, patch: patch, config: config,
            baseline: reporter.baseline())
        plan.answer.skipped = given.values.texts.keys.filter { $0.hasSuffix(".bind_addr") && part.texts[$0] == nil }.sorted()
        try stored.refusePartial(bundle, before: before, removed: request.removed, local: (request.local ?? []) + plan.answer.skipped)
        let changes = SettingsDiff.changes(from: before.values, to: values)
        plan.answer.changes = changes
        plan.answer.changed = changes.map(\.key)
        let dropped = DroppedEntries.phrases(from: editor.running, to: config)
        if !dropped.isEmpty { plan.answer.dropped = dropped }
        let formerLists = patch["endpoints"] == nil ? [] : records.conflictingRules + [before.values.rules]
        plan.answer.unguarded = Set(formerLists.flatMap { LostGuards.patterns(from: $0, to: values.rules) }).sorted()
        plan.answer.unguarded += LostGuards.others(from: editor.running, to: config)
        let isNull = { (key: String) in SettingValues.isKey(key, in: request.removed) }
        var omitted = OmittedGuards.phrases(from: editor.running, to: config, isNull: isNull)
        if !isNull("endpoints") { omitted += formerLists.flatMap { OmittedGuards.phrases(from: $0, to: values.rules) } }
        if !omitted.isEmpty { plan.answer.omitted = Set(omitted).sorted() }
        plan.answer.warnings = config.warnings.map { "\($0.key): \($0.message)" }
        plan.answer.warnings += config.fleet.warnings(replacing: editor.running.fleet)
        plan.answer.warnings += GuardSettings.warnings(from: editor.running, to: config)
        // This node's own file may override the shared values, which still change the other nodes.
        let lockout =
            AgentHostChange.warning(from: editor.running.upstream.host, to: config.upstream.host)
            ?? AgentHostChange.warning(from: Self.agentHost(in: before.values), to: Self.agentHost(in: values))
        if let lockout { plan.answer.warnings.append(lockout) }
        if !part["events.url"].isEmpty, let warning = config.events.warningAboutUsers(domain: config.server.domain) {
            plan.answer.warnings.append(warning)
        }
        if Self.namingKeys.contains(where: patch.keys.contains) {
            var whole = config
            whole.upstream.tenants += editor.running.upstream.tenants.filter(\.isFromFile)
            plan.answer.warnings += OwnerFiles(folder: stored.folder).owners.conflicts(with: whole)
        }
        if !part[AdminHost.key].isEmpty {
            try checkAdminHost(part[AdminHost.key], plan.baseline)
            plan.setsAdminHost = true
            plan.answer.warnings += AdminHostCheck.certificateWarnings(setup)
        }
        return plan
    }

    /// Other settings could plant a key that outlasts the caller's, or make the nodes call private addresses.
    private static func refuseOtherSettings(_ values: SettingValues, after former: SettingValues) throws(ConfigError) {
        let changes = SettingsDiff.changes(from: former.removing(SettingCollection.keys), to: values.removing(SettingCollection.keys))
        guard let key = changes.first?.key else { return }
        throw ConfigError("\(key): differs, and an admin key changes only routes, ports, rules, tenants and users; apply it at a node")
    }

    /// Judges the shared lists themselves, because this node's own file may hide them.
    private func refuseOverlaps(_ values: SettingValues, after former: SettingValues) throws(ConfigError) {
        // This node's own list may move to the shared settings as it is.
        let isMoved = former.rules.isEmpty && values.rules == editor.running.rules.endpoints
        if !isMoved { try FirstMatchList(values.rules).check(after: former.rules) }
        let formerLists = former.tenantRules
        for list in values.tenantRules {
            try FirstMatchList(list.rules, prefix: list.prefix).check(after: formerLists.first { $0.tenant == list.tenant }?.rules ?? [])
        }
    }

    /// This node's own lists count as known, so that they can move to the shared settings.
    private func refuseMistakenPatterns(_ values: SettingValues, after former: SettingValues, _ config: ServerConfig) throws(ConfigError) {
        let running = editor.running
        var whole = config
        whole.upstream.tenants += running.upstream.tenants.filter { $0.isFromFile || $0.source == .record }
        let check = owners.patternCheck(whole)
        if let found = check.mistake(in: values.rules, after: former.rules + running.rules.endpoints, of: nil) {
            throw ConfigError("\(values.rules.key).\(found.index): \(found.text)")
        }
        // This node's own file may hide the list, and would then pass the check of its settings.
        if let mistake = RuleMistakes(values.rules, config).errors.first { throw ConfigError(mistake.message) }
        let formerLists = former.tenantRules
        for list in values.tenantRules {
            guard let tenant = config.upstream.tenants.first(where: { $0.id == list.tenant }) else { continue }
            let shared = formerLists.first { $0.tenant == tenant.id }?.rules ?? []
            let own = running.upstream.tenants.first { $0.id == tenant.id }?.endpoints ?? []
            if let found = check.mistake(in: list.rules, after: shared + own, of: tenant) {
                throw ConfigError("\(list.prefix)\(list.rules.key).\(found.index): \(found.text)")
            }
        }
    }

    private static func agentHost(in values: SettingValues) -> String {
        values["upstream.host"].isEmpty ? values["server.domain"] : values["upstream.host"]
    }

    private func checkAdminHost(_ text: String, _ baseline: AccessReporter.Baseline) throws(ConfigError) {
        guard let host = DomainName.normalised(text), host != editor.running.adminHost else { return }
        let endpoints = baseline.endpoints + registry.routes.offline(at: parts.loop.now).map { $0.endpoint }
        try AdminHostCheck.requireUnused(host, owners: baseline.map.owners, offers: reporter.offers(), endpoints: endpoints)
    }

    private func checkAtPeers(_ plan: Plan, _ turn: SettingsEditor.Turn, then next: @escaping (Plan) throws(ConfigError) -> Void) {
        ask(parts.records.peers, SharedSettings.checkCall, plan.bundle.json.documentBytes) { answers in
            if let (node, text) = answers.first(where: { !$1.isEmpty }) { return turn.fail("node \(node): \(text)") }
            ask(plan.setsAdminHost ? parts.records.peers : [], AdminHostCheck.accessCall, []) { lists in
                var plan = plan
                plan.answer.warnings += AdminHostCheck.accessWarnings(plan.config, answers: lists)
                turn.attempt { () throws(ConfigError) in try next(plan) }
            }
        }
    }

    private func publish(_ plan: Plan, _ turn: SettingsEditor.Turn) {
        func undo(_ reason: String) {
            turn.attempt { () throws(ConfigError) in
                try editor.reload(with: plan.before.bundle.stateFiles(as: StoredSettings.sharedName)) { _ in turn.fail(reason) }
            }
        }
        // A write that has arrived during the reload would count as seen, and its guards would go in silence.
        let before = plan.before.document
        let now = shared.recorded?.document ?? before
        guard plan.patch.keys.allSatisfy({ now.fields[$0] == before.fields[$0] && now.conflicts[$0] == before.conflicts[$0] }) else {
            return undo(Self.overtaken.message)
        }
        do throws(ConfigError) {
            let settings = try shared.changes(for: plan.patch, after: plan.before)
            parts.records.write(ledger.changes(since: plan.formerReferences) + settings) { outcome in
                if let refusal = outcome.refusal { undo(refusal.description) } else { report(plan, outcome, turn) }
            }
        } catch {
            undo(error.message)
        }
    }

    private func report(_ plan: Plan, _ outcome: WriteOutcome, _ turn: SettingsEditor.Turn) {
        var entry = AuditEntry(action: "settings.apply", object: plan.answer.changed.joined(separator: " "))
        entry.isChange = !plan.answer.changed.isEmpty || !plan.answer.unguarded.isEmpty
        parts.audit.note(entry, by: turn.caller)
        turn.end()
        let after = reporter.current
        ask(outcome.confirmed, SharedSettings.outcomeCall, []) { answers in
            var answer = plan.answer
            let nodes = answers.merging(outcome.lacking) { $1 }.sorted { $0.key < $1.key }
            answer.nodes = .object(nodes.map { JSONMember($0.key, .string($0.value)) })
            answer.unreachable = outcome.unreachable
            answer.failure = outcome.failure
            reply(answer, comparing: plan.baseline, with: after, turn)
        }
    }

    /// Collects each node's answer, or why it gave none.
    private func ask(_ nodes: [String], _ call: String, _ request: [UInt8], _ done: @escaping ([String: String]) -> Void) {
        if nodes.isEmpty { return done([:]) }
        var answers: [String: String] = [:]
        for node in nodes {
            parts.calls.call(node, call, request, timeout: .seconds(30)) { result in
                switch result {
                case .success(let bytes): answers[node] = String(decoding: bytes, as: UTF8.self)
                case .failure(let error): answers[node] = error.description
                }
                if answers.count == nodes.count { done(answers) }
            }
        }
    }
}
