// GET /api/v1/settings: the shared routes, ports and rules, as `piko server export` prints them.

import PikoConfig
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoJSON
import PikoNodeState
import PikoServerSettings

struct ExportOperation: OperationSource {
    let editor: SettingsEditor
    let shared: SharedSettings

    private static var lists: Parameter {
        Parameter("lists", String.self, "Some of routes, ports and rules, with commas. By default, all.")
    }

    var operations: [Operation] {
        [Operation("getSettings", .get("settings"), for: .admin, parameters: [Self.lists], "Show the shared lists, with masks.", run: show)]
    }

    private func show(_ call: Call<NoInput, SharedLists>) throws {
        let names = call.query["lists"]?.split(separator: ",").map(String.init) ?? SettingCollection.allCases.map(\.rawValue)
        let wanted = names.compactMap { SettingCollection(rawValue: $0) }
        guard wanted.count == names.count else { throw Refusal(field: "lists", "must be some of routes, ports and rules") }
        let values = try current()
        var answer = SharedLists()
        for list in SettingCollection.allCases where wanted.contains(list) {
            guard values.texts[list.key] != nil else {
                if hasOwn(list) {
                    answer.warnings.append("the \(list) in this node's own file or flags are not shared, so they are missing")
                }
                continue
            }
            let entries = values.entries(of: list.key).map { $0.shown() }
            switch list {
            case .routes: answer.routes = entries
            case .ports: answer.ports = entries
            case .rules where entries.isEmpty || values.rules.addsUp: answer.rules = entries
            case .rules: answer.endpoints = entries
            }
        }
        call.reply(answer)
    }

    private func current() throws(Refusal) -> SettingValues {
        if editor.files.folder.isEmpty { return SettingValues() }
        do throws(ConfigError) {
            return try shared.current().values
        } catch {
            throw Refusal(.conflict, error.message)
        }
    }

    private func hasOwn(_ list: SettingCollection) -> Bool {
        switch list {
        case .routes: !editor.running.proxy.routes.isEmpty
        // A domain brings a port for redirects.
        case .ports: editor.running.proxy.ports.contains { $0.route != .redirect }
        case .rules: !editor.running.rules.endpoints.isEmpty
        }
    }
}
