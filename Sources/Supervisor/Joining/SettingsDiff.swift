// Compares two versions of the shared settings for people, and resolves the masks that they send back. Pure.

import PikoConfig
import PikoDocuments
import PikoJSON
import PikoNodeState
import PikoServerSettings

enum SettingsDiff {
    static func changes(from old: SettingValues, to new: SettingValues) -> [SettingChange] {
        new.merging(old).keys.filter { new.under($0) != old.under($0) }.map { key in
            var change = SettingChange()
            change.key = key == RuleKey.endpoints ? (new.rules.isEmpty ? old : new).rules.key : key
            change.old = lines(of: old.entries(of: key), missingFrom: new.entries(of: key))
            change.new = lines(of: new.entries(of: key), missingFrom: old.entries(of: key))
            return change
        }
    }

    private static func lines(of entries: [SettingEntry], missingFrom others: [SettingEntry]) -> [String] {
        let known = Set(others.map(\.identity))
        return entries.filter { !known.contains($0.identity) }.map { $0.shown().flowText }
    }

    static func unmasking(_ given: SettingValues, by stored: SettingValues) throws(ConfigError) -> SettingValues {
        try given.unmasked(by: stored, headers: restoringHeaders)
    }

    private static func restoringHeaders(_ rules: [String], from stored: [String]) throws(ConfigError) -> [String] {
        func settings(_ texts: [String]) -> JSONValue { .object([JSONMember(RuleKey.rules, JSONValue(strings: texts))]) }
        do throws(Refusal) {
            let restored = try TenantSecrets.restoringHeaders(settings(rules), from: settings(stored))
            return restored.items(RuleKey.rules).map { GuardList.entry($0.string ?? "").settingText }
        } catch {
            throw ConfigError(error.message)
        }
    }
}
