// Keeps this node on the cluster's shared settings, and changes them for `piko server apply`.
//
// All shared settings are one record, so that concurrent changes can't merge into a configuration that nobody has checked.

import PikoBase
import PikoConfig
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

extension RecordKind {
    static let settings = RecordKind("settings")
}

/// Follows the record of shared settings.
final class SharedSettings: NodeFeature, OperationSource {
    private let parts: NodeParts
    private let editor: SettingsEditor
    private let releaseTraffic: () -> Void
    private var timer: CallbackTimer?
    /// Why the record is not in force here.
    private var failure: String?
    private var differences: [String] = []
    private var since = StateFolder.now
    /// Those who wait for the outcome of the next attempt to follow the record.
    private var waiting: [([UInt8]) -> Void] = []

    private static let key = RecordKey(.settings, "shared")
    private static let (checkCall, outcomeCall) = ("settings-check", "settings-outcome")
    private static let waitingMax = 64
    /// A port may have become free, or a file may have changed.
    private static let retryTime = Duration.seconds(60)

    init(_ parts: NodeParts, editor: SettingsEditor, releaseTraffic: @escaping () -> Void) {
        self.parts = parts
        self.editor = editor
        self.releaseTraffic = releaseTraffic
    }

    func start() {
        releaseIfCurrent()
        timer = CallbackTimer(parts.loop) { [unowned self] in follow() }
        timer?.schedule(after: .zero)
        parts.calls.serve(Self.checkCall) { [unowned self] request, _, reply in
            do throws(ConfigError) {
                try editor.check(try SharedKeys.bundle(JSONValue(document: request)))
                reply([])
            } catch {
                reply(Array(error.message.utf8))
            }
        }
        parts.calls.serve(Self.outcomeCall) { [unowned self] _, _, reply in
            guard waiting.count < Self.waitingMax else { return reply(Array("is busy with another change".utf8)) }
            waiting.append(reply)
            timer?.schedule(after: .zero)
        }
    }

    func stop() { timer.take()?.cancel() }
    func configurationChanged() { timer?.schedule(after: .seconds(1)) }
    func recordsChanged(_ keys: [RecordKey]) { if keys.contains(Self.key) { timer?.schedule(after: .zero) } }
    var unfinishedWork: UnfinishedWork? { parts.ports.holdsTraffic && failure == nil ? .brief : nil }
    var operations: [Operation] { [Operation(command: "apply", answer: editor.command(apply))] }
    var problems: [Problem] { complaint.map { [Problem(.configuration, failure == nil ? .warning : .critical, since: since, $0)] } ?? [] }

    func recordsStateChanged() {
        releaseIfCurrent()
        if parts.ports.holdsTraffic { timer?.schedule(after: .zero) }
    }

    func objection(toProgram report: JSONValue) -> String? {
        // The next program would serve at once.
        if parts.ports.holdsTraffic, failure != nil { return complaint }
        guard report["stored_settings"] != .bool(true), let stored = try? editor.read() else { return nil }
        guard let key = (stored.shared.keys + stored.node.keys).first(where: { stored.given.texts[$0] == nil }) else { return nil }
        return "the other version ignores the settings in \(stored.folder), such as \(key); copy them into the configuration file first"
    }

    /// The cluster's settings. A node that has just joined has only its copy.
    func current() throws(ConfigError) -> SettingsBundle {
        if let bytes = parts.records.value(Self.key) { return try SharedKeys.bundle(JSONValue(document: bytes)) }
        let stored = try editor.read()
        return try SettingsBundle(stored.shared.resolvingPaths(in: stored.folder), read: FileContents.readFile)
    }

    static func change(to bundle: SettingsBundle) -> RecordChange { .set(key, bundle.json.documentBytes) }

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

    /// A starting node serves only once it has caught up, and has applied the settings that it missed.
    private func releaseIfCurrent() {
        guard parts.ports.holdsTraffic, parts.records.progress != .catchingUp else { return }
        if parts.records.value(Self.key) == nil || !editor.isBusy && (try? current()).map(editor.isInForce) == true { releaseTraffic() }
    }

    private func follow() {
        guard parts.records.value(Self.key) != nil else { return answerWaiting("has not received the settings yet") }
        guard editor.begin() else {
            timer?.schedule(after: .milliseconds(50))
            return
        }
        timer?.schedule(after: Self.retryTime)
        do throws(ConfigError) {
            let bundle = try current()
            if editor.isInForce(bundle) { return followed(bundle, failure: nil) }
            try editor.check(bundle)
            try editor.reload(with: bundle.stateFiles(as: StoredSettings.sharedName)) { [unowned self] in followed(bundle, failure: $0) }
        } catch {
            followed(nil, failure: error.message)
        }
    }

    private func followed(_ bundle: SettingsBundle?, failure: String?) {
        editor.end()
        let before = complaint
        self.failure = failure
        if failure == nil { releaseIfCurrent() }
        if let bundle, let stored = try? editor.read() {
            stored.removeUnusedFiles()
            if let own = try? stored.ownSharedPart() { differences = SharedKeys.differences(own: own, shared: bundle) }
        }
        if let complaint, complaint != before {
            since = StateFolder.now
            parts.log.warn(.cluster, "this node's settings differ from the cluster's") { $0.field("err", complaint) }
        }
        answerWaiting(complaint ?? "")
    }

    private func answerWaiting(_ text: String) { for reply in exchange(&waiting, with: []) { reply(Array(text.utf8)) } }

    // MARK: Applying

    /// Every node checks the new settings, and this node reloads with them, before they become a record.
    private func apply(_ request: JSONValue, _ turn: SettingsEditor.Turn) throws(ConfigError) {
        if let refusal = parts.records.refusal { throw ConfigError(refusal.description) }
        let (patch, before, stored) = (try SharedKeys.bundle(request["settings"]), try current(), try editor.read())
        let usable = stored.sharedPart(of: patch.values)
        // Someone who names one address does not mean that all nodes listen on every address.
        let part = usable.filter { !usable[$0].hasPrefix(":") || usable[$0] == patch.values[$0] }
        let values = before.values.removing(request["remove"]?.allStrings ?? []).merging(part)
        if values["server.domain"].isEmpty, !before.values["server.domain"].isEmpty {
            throw ConfigError("server.domain: can't be removed, because the nodes would admit anyone")
        }
        if values["cluster.id"] != before.values["cluster.id"], values["cluster.id"] != editor.clusterID {
            throw ConfigError("cluster.id: can't be changed, because each node would lose the others at its next start")
        }
        let bundle = try SettingsBundle(values, files: before.files.merging(patch.files) { $1 })
        try SharedKeys.checkSize(bundle)
        try editor.check(bundle)
        let skipped = patch.values.texts.keys.filter { $0.hasSuffix(".bind_addr") && part.texts[$0] == nil }.sorted()
        ask(parts.records.peers, Self.checkCall, bundle.json.documentBytes) { [unowned self] answers in
            turn.attempt { () throws(ConfigError) in
                if let (node, text) = answers.first(where: { !$1.isEmpty }) { throw ConfigError("node \(node): \(text)") }
                guard try current() == before else { throw ConfigError("someone else has just changed the settings; try again") }
                try editor.reload(with: bundle.stateFiles(as: StoredSettings.sharedName)) { [unowned self] failure in
                    if let failure { turn.fail(failure) } else { publish(bundle, before: before, skipped: skipped, turn) }
                }
            }
        }
    }

    private func publish(_ bundle: SettingsBundle, before: SettingsBundle, skipped: [String], _ turn: SettingsEditor.Turn) {
        parts.records.write([Self.change(to: bundle)]) { [unowned self] outcome in
            if let refusal = outcome.refusal {
                return turn.attempt { () throws(ConfigError) in
                    try editor.reload(with: before.stateFiles(as: StoredSettings.sharedName)) { _ in turn.fail(refusal.description) }
                }
            }
            let changed = bundle.values.merging(before.values).keys.filter { bundle.values.under($0) != before.values.under($0) }
            AuditLog(parts.log).note(action: "settings.apply", object: changed.joined(separator: " "))
            turn.end()
            ask(outcome.confirmed, Self.outcomeCall, []) { answers in
                let nodes = answers.merging(outcome.lacking) { $1 }.sorted { $0.key < $1.key }
                turn.reply(
                    JSONValue(fields: [
                        "nodes": .object(nodes.map { JSONMember($0.key, .string($0.value)) }), "skipped": JSONValue(strings: skipped),
                        "unreachable": JSONValue(strings: outcome.unreachable), "failure": outcome.failure.map { .string($0) },
                    ]))
            }
        }
    }

    /// Collects each node's complaint. An empty text means that all is well.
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
