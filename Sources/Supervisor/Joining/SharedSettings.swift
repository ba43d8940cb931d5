// Keeps this node on the cluster's shared settings.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoFeatureSeam
import PikoJSON
import PikoNodeState
import PikoOwners
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Follows the records of shared settings.
final class SharedSettings: NodeFeature {
    private let parts: NodeParts
    private let editor: SettingsEditor
    /// Called after each attempt to follow the record.
    private let attemptEnded: () -> Void
    private let adminAccess: AdminAccessWatch
    private var timer: CallbackTimer?
    /// Why the record is not in force here.
    private(set) var failure: String?
    var failureChanged: () -> Void = {}
    private var known: SettingsRecords?
    /// Whether a loss of records has kept the node from following them.
    private var awaitsRecovery = false
    private var differences: [String] = []
    private var since = StateFolder.now
    /// Those who wait for the outcome of the next attempt to follow the record.
    private var waiting: [([UInt8]) -> Void] = []
    /// Those who wait for the running attempt.
    private var served: [([UInt8]) -> Void] = []

    private static let key = SettingsRecords.baseKey
    static let (checkCall, outcomeCall) = ("settings-check", "settings-outcome")
    private static let waitingMax = 64
    /// A port may have become free, or a file may have changed.
    private static let retryTime = Duration.seconds(60)

    init(_ parts: NodeParts, editor: SettingsEditor, attemptEnded: @escaping () -> Void) {
        self.parts = parts
        self.editor = editor
        self.attemptEnded = attemptEnded
        adminAccess = AdminAccessWatch(parts) { editor.running }
    }

    func start() {
        timer = CallbackTimer(parts.loop) { [unowned self] in follow() }
        timer?.schedule(after: .zero)
        parts.calls.serve(Self.checkCall) { [unowned self] request, _, reply in
            do throws(ConfigError) {
                if let stall = editor.stall { throw ConfigError(stall) }
                let bundle = try SharedKeys.bundle(JSONValue(document: request))
                editor.inspect { files in
                    Result { () throws(ConfigError) in _ = try files.check(bundle) }
                } then: { result in
                    reply(Array((result.failure?.message ?? "").utf8))
                }
            } catch {
                reply(Array(error.message.utf8))
            }
        }
        adminAccess.start()
        parts.calls.serve(Self.outcomeCall) { [unowned self] _, _, reply in
            guard waiting.count + served.count < Self.waitingMax else { return reply(Array("is busy with another change".utf8)) }
            waiting.append(reply)
            timer?.schedule(after: .zero)
        }
    }

    func stop() {
        timer.take()?.cancel()
        adminAccess.stop()
        editor.finishWriting()
    }

    func configurationChanged() { timer?.schedule(after: .seconds(1)) }
    func recordsChanged(_ keys: [RecordKey]) {
        guard keys.contains(where: { $0 == Self.key || [.settingsField, .rule, .tokenKey].contains($0.kind) }) else { return }
        known = nil
        timer?.schedule(after: .zero)
    }
    var unfinishedWork: UnfinishedWork? { parts.ports.holdsTraffic && failure == nil ? .brief : nil }
    var problems: [Problem] {
        guard let complaint else { return adminAccess.problems }
        return [Problem(.configuration, failure == nil ? .warning : .critical, since: since, complaint)] + adminAccess.problems
    }

    func recordsStateChanged() {
        if parts.ports.holdsTraffic || awaitsRecovery { timer?.schedule(after: .zero) }
    }

    func objection(toProgram report: JSONValue) -> String? {
        // The next program would serve at once.
        parts.ports.holdsTraffic && failure != nil ? complaint : nil
    }

    /// The cluster's settings. A node that has just joined has only its copy.
    func current() throws(ConfigError) -> SettingsBundle { try records().bundle }

    /// Nil if the cluster has no shared settings, or if they can't be read.
    var recorded: SettingsRecords? { parts.records.value(Self.key) == nil ? nil : try? records() }

    func records() throws(ConfigError) -> SettingsRecords {
        if let known { return known }
        let records = try SettingsRecords(parts.records.map) { () throws(ConfigError) in
            let stored = try editor.read()
            return try SettingsBundle(stored.shared.resolvingPaths(in: stored.folder), read: FileContents.readFile)
        }
        if parts.records.value(Self.key) != nil { known = records }
        return records
    }

    /// The records that make these the cluster's settings.
    func changes(to bundle: SettingsBundle) throws(ConfigError) -> [RecordChange] {
        try changes(for: try records().document.patch(to: bundle.fields) { _ in false })
    }

    /// `former` counts if there are no records yet.
    func changes(for patch: FieldRecords.Fields, after former: SettingsRecords? = nil) throws(ConfigError) -> [RecordChange] {
        let base = if let known = recorded ?? former { known } else { try records() }
        return try base.changes(for: patch)
    }

    /// Concurrent writes leave a base that lacks one of them.
    private func repairBase() {
        guard parts.records.progress != .catchingUp, let recorded else { return }
        if recorded.isBaseCurrent, !recorded.hasBarrier { return }
        if let changes = try? changes(for: [:]) { parts.records.write(changes, isBestEffort: true) }
    }

    // MARK: Following

    private var complaint: String? {
        let effect = parts.ports.holdsTraffic ? "; this node serves nobody until you fix that and reload" : ""
        if let failure { return "cannot use the shared settings: \(failure)\(effect)" }
        if differences.isEmpty { return nil }
        return """
            this node's own \(differences.joined(separator: ", ")) differs from the cluster's; remove it from the node's file and flags, \
            or share it with piko server apply
            """
    }

    /// The token keys that a restore has put into the records.
    private var tokenKeys: [String: [UInt8]] {
        var files: [String: [UInt8]] = [:]
        for name in JoinToken.tokenKeyNames { files[name] = parts.records.value(RecordKey(.tokenKey, name)) }
        return files
    }

    private func isInForce(_ bundle: SettingsBundle) -> Bool { editor.files.changes(for: bundle, tokenKeys: tokenKeys) == nil }

    /// It reads files, so ask only while the node serves nobody.
    var areInForce: Bool { parts.records.value(Self.key) == nil || !editor.isBusy && (try? current()).map(isInForce) == true }

    private func follow() {
        guard parts.records.value(Self.key) != nil else { return answerWaiting("has not received the settings yet") }
        guard editor.begin() else {
            timer?.schedule(after: .milliseconds(50))
            return
        }
        // The records may be older than the node's files. And a node with an empty disk would take a repaired base for its first copy.
        awaitsRecovery = parts.records.log.areRulesLost
        if awaitsRecovery { return answerDuringLoss() }
        repairBase()
        timer?.schedule(after: Self.retryTime)
        // Whoever asks from now on may mean newer records.
        served += exchange(&waiting, with: [])
        do throws(ConfigError) {
            let bundle = try current()
            editor.inspect { [tokenKeys] files in
                Result { () throws(ConfigError) -> [String: [UInt8]]? in
                    try files.createIfEmpty(bundle)
                    guard let changes = files.changes(for: bundle, tokenKeys: tokenKeys) else { return nil }
                    try files.check(bundle)
                    return changes
                }
            } then: { [unowned self] changes in
                reload(bundle, changes)
            }
        } catch {
            report(failure: error.message)
        }
    }

    /// Only an `apply` at this node changes its files then.
    private func answerDuringLoss() {
        served += exchange(&waiting, with: [])
        editor.inspect { [bundle = recorded?.bundle] files in
            bundle.map { files.changes(for: $0, tokenKeys: [:]) == nil } ?? false
        } then: { [unowned self] isInForce in
            editor.end()
            let text = isInForce ? "" : "has lost records, and keeps its settings until it has recovered them"
            for reply in exchange(&served, with: []) { reply(Array(text.utf8)) }
        }
    }

    private func reload(_ bundle: SettingsBundle, _ changes: Result<[String: [UInt8]]?, ConfigError>) {
        switch changes {
        case .failure(let error):
            report(failure: error.message)
        case .success(nil):
            editor.recordsMatchFiles()
            followed(bundle, failure: nil)
        case .success(let files?):
            editor.follow(with: files) { [unowned self] outcome in
                switch outcome {
                case .done: followed(bundle, failure: nil)
                case .failed(let reason): followed(bundle, failure: reason)
                case .postponed:
                    timer?.schedule(after: .milliseconds(50))
                    editor.end()
                }
            }
        }
    }

    private func followed(_ bundle: SettingsBundle, failure: String?) {
        editor.inspect({ $0.tidy(for: bundle) }, then: { [unowned self] in report(failure: failure, differences: $0) })
    }

    private func report(failure: String?, differences found: [String]? = nil) {
        editor.end()
        guard timer != nil else { return }
        let before = complaint
        self.failure = failure
        differences = found ?? differences
        failureChanged()
        attemptEnded()
        if let complaint, complaint != before {
            since = StateFolder.now
            parts.log.warn(.cluster, "this node's settings differ from the cluster's") { $0.field("err", complaint) }
        }
        for reply in exchange(&served, with: []) { reply(Array((complaint ?? "").utf8)) }
        if !waiting.isEmpty { timer?.schedule(after: .zero) }
    }

    private func answerWaiting(_ text: String) { for reply in exchange(&waiting, with: []) { reply(Array(text.utf8)) } }
}
