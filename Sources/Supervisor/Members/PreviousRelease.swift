// All that this release does only because the previous one may run beside it. Each release empties `PreviousRelease`, and the compiler
// then finds the code that has lost its reason. See CONTRIBUTING.md. Pure.

internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import PikoControl
internal import PikoDocuments
internal import PikoFeatureSeam
internal import PikoGossip
internal import PikoNodeState
internal import PikoRecords
internal import PikoServerSettings
internal import PikoText

/// How version 0.11.0 differs from this one.
enum PreviousRelease {
    /// It states no release number, but has this word in its version and in the report of its trial run.
    static let mark = "sessions"
    /// It judges other nodes by these words in their versions, and looks for the last one at the end.
    static let expectedMarks = [mark, "unattended", "hosting", "access", "members", "records", "claims"]
    /// It upgrades only to a program whose trial run reports these.
    static let expectedFlags = [mark, "unattended", "hosting", "access"]
    /// It hands most tenants over below this key, with a number.
    static let tenantPrefix = "upstream.tenants."

    /// Its workers announce the first field, but not the second.
    private static let newestField = ControlFeatures(field: .listeners)
    private static let laterField = ControlFeatures(field: .stoppedSession)

    /// Whether a worker with these features runs the previous release.
    static func isWorker(_ features: ControlFeatures) -> Bool { !features.contains(laterField) }

    /// While there are rules, it writes a barrier into the shared settings, and puts it back whenever another node removes it.
    static func restoresBarrier(in map: RecordMap) -> Bool { map.count(of: .rule) > 0 }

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

// MARK: - Users' reach into tenants, their addresses, and the keys of rules

extension PreviousRelease {
    /// It ignores the address, and would let reach outlast a tenant.
    static func unknownField(ofUserWithEmail email: String, reach: [String]) -> String? {
        if !email.isEmpty { return "email" }
        return reach.contains { $0.contains("/") } ? "reach" : nil
    }

    /// In a rule of `piko rules`, it would not enforce these, or would drop them at the next `add`.
    static func unknownField(ofAdded rule: EndpointRule) -> String? {
        let fields: KeyValuePairs = [
            "token_or_user": rule.acceptsUsers,
            "allow_group": !rule.login.groups.isEmpty,
            "public_paths": !rule.login.publicPaths.isEmpty,
            "timeout": rule.timeout > .zero,
            "max_body_bytes": rule.bodyBytesMax > 0,
            "max_request_rate": rule.requestRateMax > 0,
        ]
        return fields.first { $0.value }?.key
    }

    /// It takes `token: or_user` for a mistake.
    static func cannotRead(_ rules: [EndpointRule]) -> Bool { rules.contains(where: \.acceptsUsers) }

    static func cannotRead(_ config: ServerConfig) -> Bool {
        cannotRead(config.rules.endpoints) || config.upstream.tenants.contains { cannotRead($0.endpoints) }
    }

    static func cannotRead(_ values: SettingValues) -> Bool {
        values.texts.contains { key, texts in key.hasSuffix("endpoints") && cannotRead(texts.map(GuardList.entry)) }
    }

    /// Its workers would end at `token: or_user`. They hold only connections that had a token, so `required` does as well.
    static func readable(_ settings: [PikoControl.Setting], by features: ControlFeatures) -> [PikoControl.Setting] {
        guard isWorker(features) else { return settings }
        return settings.map { setting in
            guard setting.key.hasPrefix("endpoints") else { return setting }
            let parts = setting.value.pieces(between: "&token=\(EndpointRule.orUser)")
            return PikoControl.Setting(key: setting.key, value: parts.joined(separator: "&token=\(EndpointRule.required)"))
        }
    }

    static func readable(_ message: ControlMessage, by features: ControlFeatures) -> ControlMessage {
        guard case .tenant(let id, let settings) = message else { return message }
        return .tenant(id: id, settings: readable(settings, by: features))
    }

    /// Its workers can only revoke an address for good. They take no new visitors, so that ends just the sessions that they hold.
    static func update(endingSessionsOf email: String) -> UserUpdate? {
        TokenDigest.address(Array(email.utf8)).map { .revoked(RevokedToken(mark: $0, tenant: "")) }
    }
}

extension Roster {
    /// The live members that run a release before the previous one.
    var tooOld: [MemberRecord] { live.map(\.member).filter(\.isTooOld) }

    /// Includes the members that are down, because they may return.
    var memberOfEarlierRelease: Entry? { others.first { $0.member.release < .own } }

    /// Like `requireOwnRelease(for:)`, for a reload or an `apply`.
    func requireOwnRelease(forSetting key: String) throws(ConfigError) {
        do throws(Refusal) {
            try requireOwnRelease(for: key)
        } catch {
            throw ConfigError(error.message)
        }
    }

    /// Refuses a change that the previous release could not apply, while a member runs it.
    func requireOwnRelease(for field: String) throws(Refusal) {
        guard let node = memberOfEarlierRelease else { return }
        throw Refusal(.conflict, field: field, "node \(label(node.id)) runs a version that can't apply this; upgrade it first")
    }
}
