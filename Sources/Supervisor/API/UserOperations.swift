// /api/v1/users: the operations on users.

import PikoAuthentication
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoOwners
import PikoRecords

/// Where users are kept.
protocol UserStore {
    var users: SortedList<User> { get }
    func user(named name: String) -> User?
    func hasRevokedUser(named name: String) -> Bool
    func status(of user: User) -> UserStatus
    /// The patterns of the rules that admit the user's email address, whether or not it is a user's.
    func rules(admitting user: User) -> [String]
    /// Creates the user if necessary. Earlier invites stay valid.
    func invite(_ order: InviteOrder, _ change: UserChange, _ done: @escaping (NewInvite, WriteOutcome) -> Void) throws(Refusal)
    /// Ends all earlier invites.
    func reset(_ order: InviteOrder, _ done: @escaping (NewInvite, WriteOutcome) -> Void) throws(Refusal)
    /// Creates a user who has no invite yet.
    func add(_ name: String, _ change: UserChange, _ done: @escaping (WriteOutcome) -> Void) throws(Refusal)
    /// Throws what `change` would, or `add` for a missing user.
    func check(_ name: String, _ change: UserChange) throws(Refusal)
    func change(_ name: String, _ change: UserChange, _ done: @escaping (WriteOutcome) -> Void) throws(Refusal)
    func end(_ name: String, _ done: @escaping (WriteOutcome) -> Void) throws(Refusal)
}

extension User {
    /// Orders the list of users. Two nodes may have invited the same name.
    var listKey: String { "\(name)!\(idText)" }
}

struct UserOperations: OperationSource {
    let store: any UserStore
    /// When the first of the tokens that the user's agents are using expires.
    var tokenEnd: (UserStatus) -> DateTime? = { _ in nil }
    /// Warnings about the tenants' tokens whose holder has this name.
    var heldTokens: (String) -> [String]? = { _ in nil }
    /// Reads the keys that sign invites, and then calls its argument.
    var readFiles: (@escaping () -> Void) -> Void = { $0() }

    private static let inviting = "user.invite"

    var operations: [Operation] {
        [
            Operation("listUsers", .get("users"), parameters: ListQuery.parameters(UserDocument.State.self), "List the users.", run: list),
            Operation("getUser", .get("users/{name}"), "Show a user.", run: show),
            Operation(
                "putUser", .put("users/{name}"), audit: "user.put", parameters: [.ifMatch, .ifNoneMatch],
                "Invite a user, or replace its settings. Missing fields get their defaults.", run: afterFiles(put)),
            Operation(
                "ensureUser", .post("users/{name}/ensure"), audit: "user.put", parameters: [.ifMatch],
                "Invite a missing user, or change the given settings. It never brings back a revoked or suspended user.",
                run: afterFiles { try ensure($0, .write) }),
            Operation(
                "ensureUserDryRun", .post("users/{name}/ensure/dry-run"), for: .admin, parameters: [.ifMatch],
                "Tell whether ensureUser would change something. The answer has the present settings."
            ) { try ensure($0, .dryRun) },
            Operation(
                "changeUser", .patch("users/{name}"), audit: "user.change", parameters: [.ifMatch],
                "Change some settings of a user. It needs no new token.", run: change),
            Operation(
                "grantReach", .post("users/{name}/reach"), audit: "user.reach", parameters: [.ifMatch],
                "Add reach for a limited time. A PATCH with reach removes it, and a PUT leaves it.", run: grantReach),
            Operation(
                "revokeUser", .delete("users/{name}"), audit: "user.revoke", parameters: [.ifMatch],
                "Revoke a user permanently. This closes its connections, and frees its hosts and ports.", run: revoke),
            Operation(
                "createInvite", .post("users/{name}/invites"), audit: Self.inviting, parameters: [.ifMatch],
                "Make a new invite, and add the user if needed. Lists are added to the user's, and earlier invites stay.",
                run: afterFiles(invite)),
            Operation(
                "resetUser", .post("users/{name}/reset"), audit: "user.reset", parameters: [.ifMatch],
                "Revoke all of a user's invites, and make a new one. Grants, claims and guards stay.", run: afterFiles(reset)),
            Operation(
                "createSSHInvite", .post("users/{name}/ssh-invites"), for: .controlSocket, audit: Self.inviting,
                "Make an invite for one endpoint, which an SSH key on this node will use.", run: afterFiles(inviteByKey)),
        ]
            + Operation.withDryRun(
                "defineUser", Operation.Route.post, "users/{name}/define", audit: "user.put", parameters: [.ifMatch, .ifNoneMatch],
                "Like putUser, but it makes no invite, keeps the note, and never brings back a revoked or suspended user.", run: define)
    }

    // MARK: Reading

    private func list(_ call: Call<NoInput, Page<UserDocument>>) throws {
        let query = try ListQuery(call.query, states: UserDocument.State.words)
        func isWanted(_ user: User) -> Bool {
            query.matches([user.name, user.note, user.email] + user.hosts, state: store.status(of: user).state(at: call.now).rawValue)
        }
        call.reply(query.page(store.users, where: isWanted, document: { document($0, at: call.now) }))
    }

    private func show(_ call: Call<NoInput, UserDocument>) throws { call.reply(document(try user(of: call), at: call.now)) }

    private func user<Input, Answer>(of call: Call<Input, Answer>) throws(Refusal) -> User {
        guard let user = store.user(named: call.name) else { throw Refusal(.unknown, "no user is called \(call.name)") }
        try call.checkConditions(revision: user.revision)
        return user
    }

    private func document(_ user: User, at now: UnixTime) -> UserDocument {
        let status = store.status(of: user)
        var document = UserDocument()
        document.stored = user.stored
        let timed = user.timedReach.filter { $0.end > now.seconds }.map { timed in
            var entry = ReachDocument()
            entry.reach = timed.item
            entry.expires = DateTime(unixSeconds: timed.end)
            return entry
        }
        if !timed.isEmpty { document.timedReach = timed }
        document.state = status.state(at: now)
        document.problem = status.blocked
        document.online = status.online
        document.created = user.created == 0 ? nil : DateTime(unixSeconds: user.created)
        document.expires = user.expiry.map(DateTime.init(unixSeconds:))
        document.tokenExpires = tokenEnd(status)
        document.lastSeen = status.lastSeen.map(DateTime.init(unixSeconds:))
        document.revision = user.revision
        return document
    }

    // MARK: Changing

    /// For the changes that sign an invite. Those that only end access don't wait.
    private func afterFiles<Input, Answer>(_ run: @escaping (Call<Input, Answer>) throws -> Void) -> (Call<Input, Answer>) -> Void {
        { call in
            readFiles {
                do {
                    try run(call)
                } catch {
                    call.refuse(error as? Refusal ?? Refusal(.failed, "\(error)"))
                }
            }
        }
    }

    private func put(_ call: Call<UserSettings, UserDocument>) throws {
        let existing = store.user(named: call.name)
        let change = Self.whole(call.input.change, for: existing)
        try call.checkConditions(revision: existing?.revision)
        if let user = existing {
            if user.settings.applying(change) != user.settings { try call.requireBody() }
            var warnings = removals(by: change, from: user, call)
            if call.input.lifetime.seconds != nil {
                warnings.append("\(call.name) exists and gets no new invite, so expires_in has no effect")
            }
            let entry = AuditEntry(values: change.json)
            return try store.change(call.name, change) { reply(to: call, before: user, warnings: warnings, audit: entry, after: $0) }
        }
        try create(change, call)
    }

    /// The change that also resets what it does not name.
    private static func whole(_ given: UserChange, for user: User?) -> UserChange {
        var change = User.defaults.applying(given)
        for limit in (user?.limits ?? [:]).keys where change[limit] == nil { change[limit] = 0 }
        return change
    }

    private func define(_ call: Call<UserChange, UserDocument>, _ mode: ChangeMode) throws {
        let existing = store.user(named: call.name)
        try call.checkConditions(revision: existing?.revision)
        if call.input.isSuspended == false { throw Refusal(field: "suspended", "can't be lifted here; use PATCH") }
        if existing == nil, let text = revocation(of: call.name) { throw Refusal(.conflict, field: "name", text) }
        let user = existing ?? User(id: 0, name: call.name, created: 0)
        var change = Self.whole(call.input, for: existing)
        change.note = call.input.note
        if change.endpointsMax == user.endpointsMax { change.endpointsMax = nil }
        let isChanged = try !change.records(for: user).isEmpty || existing == nil
        if mode == .dryRun { return try forecast(change, call, isChanged: isChanged) }
        if isChanged, existing != nil { try call.requireBody() }
        let entry = isChanged ? AuditEntry(values: change.json) : nil
        let done = { (outcome: WriteOutcome) in reply(to: call, before: existing, isChanged: isChanged, audit: entry, after: outcome) }
        if existing == nil { try store.add(call.name, change, done) } else { try store.change(call.name, change, done) }
    }

    private func revocation(of name: String) -> String? {
        guard store.hasRevokedUser(named: name) else { return nil }
        return "\(name) was revoked; remove the name from your list, or run piko users invite \(name)"
    }

    /// The answer has the present settings.
    private func forecast<Input>(_ change: UserChange, _ call: Call<Input, UserDocument>, isChanged: Bool) throws(Refusal) {
        try store.check(call.name, change)
        var answer = UserDocument()
        answer.stored = User(id: 0, name: call.name, created: 0).stored
        if let user = store.user(named: call.name) { answer = document(user, at: call.now) }
        answer.receipt.isChanged = isChanged
        call.reply(answer)
    }

    private func create(_ change: UserChange, _ call: Call<UserSettings, UserDocument>, isChanged: Bool? = nil) throws {
        try store.invite(InviteOrder(for: call.name, lasting: call.input.lifetime.duration), change) { invite, outcome in
            let entry = invite.auditEntry(call.input.json)
            let warnings = invite.warning.map { [$0] } ?? []
            reply(to: call, before: nil, invite: invite.document, warnings: warnings, isChanged: isChanged, audit: entry, after: outcome)
        }
    }

    /// A playbook repeats this call long after an operator has locked the user out.
    private func ensure(_ call: Call<UserSettings, UserDocument>, _ mode: ChangeMode) throws {
        let change = call.input.change
        let existing = store.user(named: call.name)
        try call.checkConditions(revision: existing?.revision)
        if change.isSuspended != nil { throw Refusal(field: "suspended", "can't be set here; use PATCH") }
        if existing == nil {
            if let problem = User.problem(ofName: call.name, isNew: true) { throw Refusal(field: "name", problem) }
            if let text = revocation(of: call.name) { throw Refusal(.conflict, text) }
        }
        let user = existing ?? User(id: 0, name: call.name, created: 0)
        let isChanged = try !change.records(for: user).isEmpty || existing == nil
        if mode == .dryRun { return try forecast(change, call, isChanged: isChanged) }
        if existing == nil { return try create(change, call, isChanged: true) }
        let warnings = removals(by: change, from: user, call)
        let entry = isChanged ? AuditEntry(values: change.json) : nil
        try store.change(user.name, change) {
            reply(to: call, before: user, warnings: warnings, isChanged: isChanged, audit: entry, after: $0)
        }
    }

    private func change(_ call: Call<UserChange, UserDocument>) throws {
        let user = try user(of: call)
        var change = call.input
        change.replacesTimedReach = true
        let warnings = removals(by: change, from: user, call)
        let entry = AuditEntry(values: change.json)
        try store.change(user.name, change) { reply(to: call, before: user, warnings: warnings, audit: entry, after: $0) }
    }

    private func grantReach(_ call: Call<ReachRequest, UserDocument>) throws {
        let user = try user(of: call)
        var change = UserChange()
        change.reach = call.input.reach
        change.adds = true
        // Rounded up, so that the user gets the whole time.
        let end = UInt64((call.now + .milliseconds(999)).seconds) + UInt64(call.input.seconds)
        change.reachEnd = end
        var warnings: [String] = []
        if let expiry = user.expiry, expiry < end {
            warnings = ["all reach of \(user.name) ends with the last invite, at \(DateTime(unixSeconds: expiry).text); renew the invite"]
        }
        let entry = AuditEntry(values: call.input.json)
        try store.change(user.name, change) { [warnings] in reply(to: call, before: user, warnings: warnings, audit: entry, after: $0) }
    }

    /// Adds the events of the tenants that the user has gained or lost since `before`.
    private func filed(_ entry: AuditEntry, of name: String, since before: User?) -> AuditEntry {
        var entry = entry
        entry.related = ReachEvents.between(before, and: store.user(named: name))
        return entry
    }

    /// Whoever names a revision has seen the lists.
    private func removals<Input>(by change: UserChange, from user: User, _ call: Call<Input, UserDocument>) -> [String] {
        call.isConditional ? [] : change.removals(from: user)
    }

    private func reply<Input>(
        to call: Call<Input, UserDocument>, before: User?, invite: InviteDocument? = nil, warnings: [String] = [], isChanged: Bool? = nil,
        audit: AuditEntry?, after: WriteOutcome
    ) {
        let audit = audit.map { filed($0, of: call.name, since: before) }
        guard let user = store.user(named: call.name) else {
            if let audit { call.audit(audit) }
            return call.refuse(Refusal(.conflict, "\(call.name) has just been revoked"))
        }
        var answer = document(user, at: call.now)
        for warning in warnings { answer.receipt.warn(warning) }
        answer.invite = invite
        answer.receipt.isChanged = isChanged
        call.reply(answer, isNew: invite != nil, audit: audit, after: after)
    }

    private func revoke(_ call: Call<NoInput, DoneDocument>) throws {
        var answer = DoneDocument()
        answer.receipt.warnings = heldTokens(call.name)
        let user = try user(of: call)
        if let warning = warningOfLoginRules(for: user) { answer.receipt.warn(warning) }
        try store.end(user.name) { call.reply(answer, audit: filed(AuditEntry(), of: user.name, since: user), after: $0) }
    }

    private func warningOfLoginRules(for user: User) -> String? {
        let patterns = store.rules(admitting: user)
        if patterns.isEmpty { return nil }
        let shown = patterns.prefix(10).joined(separator: ", ") + (patterns.count > 10 ? " and more" : "")
        return "\(user.email) can log in again under the rules for \(shown); close that account at the provider, or change those rules"
    }

    private func invite(_ call: Call<UserSettings, InviteDocument>) throws {
        let before = store.user(named: call.name)
        try call.checkConditions(revision: before?.revision)
        try issue(InviteOrder(for: call.name, lasting: call.input.lifetime.duration), call.input.change) { invite, warnings, outcome in
            var answer = invite.document
            // Whoever names a revision and grants nothing only renews the invite.
            answer.receipt.warnings = call.isConditional && call.input.change == UserChange() ? oldTokenWarning(call.name) : warnings
            call.reply(answer, isNew: true, audit: filed(invite.auditEntry(call.input.json), of: call.name, since: before), after: outcome)
        }
    }

    private func inviteByKey(_ call: Call<UserSettings, SSHInvite>) throws {
        let order = InviteOrder(for: call.name, lasting: call.input.lifetime.duration, isForSSH: true)
        let before = store.user(named: call.name)
        try issue(order, call.input.change) { invite, warnings, outcome in
            var answer = SSHInvite()
            answer.invite = invite.document
            answer.agentURL = invite.agentURL
            answer.publicURL = invite.publicURL
            answer.receipt.warnings = warnings
            call.reply(answer, isNew: true, audit: filed(invite.auditEntry(call.input.json), of: call.name, since: before), after: outcome)
        }
    }

    private func reset(_ call: Call<Lifetime, InviteDocument>) throws {
        let user = try user(of: call)
        try store.reset(InviteOrder(for: user.name, lasting: call.input.duration)) { invite, outcome in
            var answer = invite.document
            answer.receipt.warnings = heldTokens(user.name)
            call.reply(answer, isNew: true, audit: invite.auditEntry(call.input.json), after: outcome)
        }
    }

    /// The one way to invite. It takes no grant away.
    private func issue(_ order: InviteOrder, _ grants: UserChange, _ done: @escaping (NewInvite, [String]?, WriteOutcome) -> Void)
        throws(Refusal)
    {
        let current = store.user(named: order.name)?.settings.json ?? .null
        for list in grants.json.allMembers where list.value == .array([]) && !current.items(list.name).isEmpty {
            throw Refusal(field: list.name, "an invite only adds to this list; empty it with PATCH or piko users change")
        }
        var change = grants
        change.adds = true
        let warnings = store.user(named: order.name).map {
            ["\($0.name) already exists, so this invite has that user's endpoints and grants; for another person, choose another name"]
                + (oldTokenWarning($0.name) ?? [])
        }
        try store.invite(order, change) { invite, outcome in done(invite, warnings ?? invite.warning.map { [$0] }, outcome) }
    }

    private func oldTokenWarning(_ name: String) -> [String]? {
        guard let user = store.user(named: name), let end = tokenEnd(store.status(of: user)) else { return nil }
        return ["the running shares of \(name) still expire at \(end.text), unless \(name) logs in again with this invite"]
    }
}

extension User {
    var revision: String { stored.json.revision }

    fileprivate var stored: UserDocument.Stored {
        var stored = UserDocument.Stored()
        stored.name = name
        stored.id = idText
        stored.endpoints = endpoints
        stored.settings = settings
        return stored
    }
}

extension UserStatus {
    fileprivate func state(at now: UnixTime) -> UserDocument.State {
        if blocked != nil { return .blocked }
        if user.isSuspended { return .suspended }
        if !online.isEmpty { return .online }
        if let expiry = user.expiry, expiry <= now.seconds { return .expired }
        return isVisiting ? .online : .offline
    }
}

extension NewInvite {
    var document: InviteDocument {
        var document = InviteDocument()
        document.token = token
        document.command = line
        document.environmentLine = environmentLine
        document.id = id
        document.expires = expiry.map(DateTime.init(unixSeconds:))
        return document
    }

    func auditEntry(_ request: JSONValue) -> AuditEntry { AuditEntry(values: request.updating(fields: ["jti": id.json])) }
}
