// The steps of `piko server apply`. A run is not atomic, so their order makes sure that one which is cut opens nothing:
//
//     dry runs ─► suspensions ─► new users, without grants ─► settings ─► tenants ─► users' grants
//
// A route or rule for an unknown user would block that name, and a tenant's rule may need a provider from the settings.

import PikoBase
import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoNodeState

struct ApplyRun {
    let target: ApplyTarget
    var isConfirmed = false
    /// Whether a file has used up standard input.
    var usesInput = false
    private let files: ApplyFiles
    private let prunedLists: [SettingCollection]
    private let prunedOwners: [OwnerKind]
    private var plan = OwnerPlan([], stored: [:], pruned: [])
    private var outcome = ApplyOutcome()
    /// The omissions that the operator has agreed to.
    private var agreed: [String] = []
    private var progress = ProgressLine()

    private static let refusalsShownMax = 20

    init(files: ApplyFiles, pruned: [String], target: ApplyTarget) {
        self.files = files
        self.target = target
        prunedLists = SettingCollection.allCases.filter { pruned.contains($0.rawValue) }
        prunedOwners = OwnerKind.allCases.filter { pruned.contains($0.rawValue) }
        outcome.local = files.local
    }

    private var hasSettings: Bool { files.hasSettings || !prunedLists.isEmpty }
    private var concernsOwners: Bool { !files.owners.isEmpty || !prunedOwners.isEmpty }

    private var request: ApplyRequest {
        var request = files.request
        if !prunedLists.isEmpty { request.pruned = prunedLists.map(\.key) }
        if !isConfirmed { request.confirmed = agreed }
        return request
    }

    mutating func forecast() throws(CommandFailure) -> ApplyOutcome {
        try check(triesSettings: true)
        outcome = preview
        outcome.isDryRun = true
        noteWhatTheFilesLack()
        return outcome
    }

    mutating func perform() throws(CommandFailure) -> ApplyOutcome {
        try check(triesSettings: false)
        try confirm(preview)
        outcome.settings = ApplyAnswer()
        do throws(CommandFailure) {
            try suspend()
            try addUsers()
            if try applySettings() { try writeOwners() }
        } catch {
            if outcome.done.isEmpty, outcome.failures.isEmpty { throw error }
            outcome.failures.append(error.message)
        }
        if outcome.failures.isEmpty { noteWhatTheFilesLack() }
        return outcome
    }

    // MARK: Before any change

    private var preview: ApplyOutcome {
        var preview = outcome
        preview.writes = plan.writes
        preview.suspended = plan.suspensions
        return preview
    }

    /// Settings that are the only step need no dry run, because the server checks them before it changes anything.
    private mutating func check(triesSettings: Bool) throws(CommandFailure) {
        if concernsOwners || !prunedLists.isEmpty || !target.client.isLocal || files.bundle.values.hasMasks {
            try target.requireOwnRelease()
        }
        if concernsOwners { plan = OwnerPlan(files.owners, stored: try target.owners(withSettings: true), pruned: prunedOwners) }
        outcome.unresumed = plan.unresumed
        if hasSettings, triesSettings || !plan.isEmpty { outcome.settings = try target.send(request, isDryRun: true, files: files) }
        var needed: [OwnerWrite] = []
        var refusals: [(OwnerWrite, Refusal)] = []
        for (index, var write) in plan.writes.enumerated() {
            progress.show("Checking", index, of: plan.writes.count)
            switch try define(write, isDryRun: true) {
            case .success(let answer) where Receipt(answer).isChanged == false: continue
            case .success(let answer): write.learn(answer)
            case .failure(let refusal):
                write.doubt = refusal.message
                refusals.append((write, refusal))
            }
            needed.append(write)
        }
        plan.writes = needed
        let final = refusals.filter { !plan.mayCure($1, of: $0, settings: outcome.settings.changed) }
        if final.isEmpty { return }
        let count = final.count > Self.refusalsShownMax ? "\(final.count) entries are refused, and " : ""
        throw CommandFailure(
            (final.prefix(Self.refusalsShownMax).map(message) + ["piko: \(count)nothing has changed"]).joined(separator: "\n"))
    }

    private func message(_ write: OwnerWrite, _ refusal: Refusal) -> String {
        var text = files.placing(refusal, of: write.key)
        if refusal.kind == .outdated { text = "someone else has just changed \(write.key.phrase); run the command again" }
        if refusal.kind == .conflict, let holder = plan.suspendedHolder(against: write) {
            let command = "piko \(holder.kind) \(holder.kind.removal) \(holder.name)"
            text += ". A suspended \(holder.kind.noun) keeps what it has; to free that for good, run \(command)"
        }
        return "piko: " + VisibleText.escaping(text)
    }

    private mutating func confirm(_ preview: ApplyOutcome) throws(CommandFailure) {
        let omitted = preview.omitted.filter { !agreed.contains($0) }
        if isConfirmed || omitted.isEmpty && preview.suspended.isEmpty { return }
        let state = outcome.done.isEmpty ? "nothing has changed" : "the run has stopped"
        try OmissionPrompt.confirm(omitted, effects: preview.effects, file: usesInput ? "-" : "", state: state)
        agreed += omitted
    }

    // MARK: Changes

    private mutating func suspend() throws(CommandFailure) {
        for (index, owner) in plan.suspensions.enumerated() {
            progress.show("Suspending", index, of: plan.suspensions.count)
            let result = try target.suspend(owner, revision: plan.stored[owner]?.revision)
            if case .success = result { outcome.suspended.append(owner) }
            try require(result, of: OwnerWrite(key: owner, body: .null, former: nil))
        }
    }

    private mutating func addUsers() throws(CommandFailure) {
        let new = plan.writes.filter { $0.key.kind == .users && $0.former == nil }
        for (index, write) in new.enumerated() {
            progress.show("Adding users", index, of: new.count)
            let body = JSONValue(fields: ["suspended": write.body["suspended"]])
            try require(try target.define(write.key, body, revision: nil, isDryRun: false), of: write)
        }
    }

    /// False unless every live node uses them.
    private mutating func applySettings() throws(CommandFailure) -> Bool {
        guard hasSettings else { return true }
        var answer = try target.send(request, isDryRun: false, files: files)
        if !request.confirms(answer) {
            var preview = ApplyOutcome()
            preview.settings = answer
            try confirm(preview)
            answer = try target.send(request, isDryRun: false, files: files)
        }
        guard request.confirms(answer) else { throw CommandFailure("piko: someone else has just changed the settings; try again") }
        outcome.settings = answer
        if !answer.changed.isEmpty { outcome.done.append("the settings") }
        if let failure = answer.failure { outcome.failures.append("piko: \(VisibleText.escaping(failure))") }
        if outcome.isAppliedEverywhere { return true }
        if !plan.writes.isEmpty { outcome.failures.append("piko: tenants and users wait until every node uses the settings") }
        return false
    }

    /// It repeats the refused ones while others succeed, because a host may move between owners.
    private mutating func writeOwners() throws(CommandFailure) {
        var pending = plan.writes
        while !pending.isEmpty {
            var refused: [(write: OwnerWrite, refusal: Refusal)] = []
            for write in pending {
                progress.show("Writing", outcome.writes.count, of: plan.writes.count)
                if let refusal = try attempt(write) { refused.append((write, refusal)) }
            }
            if refused.count == pending.count { return outcome.failures += refused.prefix(Self.refusalsShownMax).map(message) }
            pending = refused.map(\.write)
        }
    }

    private mutating func attempt(_ planned: OwnerWrite) throws(CommandFailure) -> Refusal? {
        var write = planned
        if write.doubt != nil {
            switch try define(write, isDryRun: true) {
            case .failure(let refusal): return refusal
            case .success(let answer): write.learn(answer)
            }
            var preview = ApplyOutcome()
            preview.writes = [write]
            try confirm(preview)
        }
        switch try define(write, isDryRun: false) {
        case .failure(let refusal): return refusal
        case .success(let answer):
            write.report = Receipt(answer).report
            outcome.writes.append(write)
            if let failure = note(answer, of: write.key) { outcome.failures.append(failure) }
            return nil
        }
    }

    private func define(_ write: OwnerWrite, isDryRun: Bool) throws(CommandFailure) -> APIClient.Outcome {
        try target.define(write.key, write.body, revision: plan.stored[write.key]?.revision, isDryRun: isDryRun)
    }

    /// Throws unless every live node has the change.
    private mutating func require(_ result: APIClient.Outcome, of write: OwnerWrite) throws(CommandFailure) {
        switch result {
        case .failure(let refusal): throw CommandFailure(message(write, refusal))
        case .success(let answer): if let failure = note(answer, of: write.key) { throw CommandFailure(failure) }
        }
    }

    /// Takes the answer to a change. Returns why a live node lacks it.
    private mutating func note(_ answer: JSONValue, of owner: OwnerKey) -> String? {
        let receipt = Receipt(answer)
        plan.stored[owner] = StoredOwner(owner.kind, answer)
        outcome.done.append(owner.text)
        outcome.warnings += receipt.warnings ?? []
        outcome.unreachable.formUnion(receipt.nodes?.unreachable ?? [])
        return receipt.nodes?.failure.map { "piko: " + VisibleText.escaping("\(owner.text): \($0)") }
    }

    /// It only informs, so a node that can't tell is no failure. A patch of other settings is not meant to be complete.
    private mutating func noteWhatTheFilesLack() {
        guard files.namesCollection || !prunedLists.isEmpty || !prunedOwners.isEmpty else { return }
        let lists =
            (try? target.lists(SettingCollection.allCases.filter { !files.names($0) && !prunedLists.contains($0) })) ?? SharedLists()
        let owners = concernsOwners ? plan : OwnerPlan([], stored: (try? target.owners(withSettings: false)) ?? [:], pruned: [])
        outcome.lacking = [
            ("routes", (lists.routes ?? []).map { $0.text("host") + $0.text("path") }),
            ("ports", (lists.ports ?? []).map { $0.text("bind_addr") }),
            ("rules", (lists.rules ?? lists.endpoints ?? []).map { $0.text("match") }),
        ]
        outcome.lacking += OwnerKind.allCases.map { kind in (kind.rawValue, owners.lacking.filter { $0.kind == kind }.map(\.name)) }
    }
}
