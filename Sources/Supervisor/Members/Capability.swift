// What another version of Piko can do, and how a node or a program says so. Pure.

import PikoBase
import PikoDocuments
import PikoGossip
import PikoJSON
import PikoNodeState
import PikoServerSettings

/// Something that older versions can't do. CONTRIBUTING.md says how to add one.
enum Capability: CaseIterable {
    /// Routes, claims and notes in gossip.
    case claims
    /// Records, and calls between supervisors.
    case records
    /// Writes its own member record, shares its usage, and merges documents by field.
    case members
    /// Rules with `without_tenant` or a provider, users' limits, adopted tenants, and ports for some tenants.
    case access
    /// Keeps events, and answers calls about them.
    case events
    /// `events.ignore` and `events.format`.
    case eventOptions
    /// Records the tokens that it makes for tenants.
    case tokenList
    case adminHost
    /// Keeps the shared settings and their files while records with guards are lost.
    case lostSettings
    /// The value `auto` of `proxy.reconnect_wait` and `cluster.ready_timeout`.
    case automaticWaits
    /// Announces in gossip which kinds of records it holds.
    case recordLevels
    /// The key `affinity` of a rule, and gossip's notes about the listeners of such endpoints.
    case affinity
    /// Keeps private tenants off an SNI port without `tenants`, and lets no entry without a guard lift a later guard.
    case safeDefaults

    /// The first release that has it.
    var release: Release {
        switch self {
        case .claims: .v3
        case .records: .v4
        case .members: .v5
        case .access, .events: .v6
        case .eventOptions, .tokenList, .adminHost: .v7
        case .lostSettings, .automaticWaits: .v10
        case .recordLevels, .affinity: .v11
        case .safeDefaults: .v12
        }
    }

    /// What a node needs to read this shared setting. Nil if every version with shared settings can.
    init?(sharedKey key: String, texts: [String] = []) {
        switch key {
        case "proxy.reconnect_wait", "cluster.ready_timeout":
            guard texts == ["auto"] else { return nil }
            self = .automaticWaits
        case _ where key == "endpoints" || key.hasSuffix(".endpoints"):
            guard texts.map(GuardList.entry).setAffinity else { return nil }
            self = .affinity
        case "admin.host": self = .adminHost
        case "events.ignore", "events.format": self = .eventOptions
        case _ where key.hasPrefix("events."): self = .events
        case _ where key.hasPrefix("proxy.ports.") && key.hasSuffix(".tenants"): self = .access
        default: return nil
        }
    }

    /// Those of the settings that some versions can't read, sorted by key.
    static func needed(by values: SettingValues) -> [(key: String, capability: Capability)] {
        values.texts.keys.sorted().compactMap { key in Capability(sharedKey: key, texts: values.texts[key] ?? []).map { (key, $0) } }
    }
}

/// A release that added capabilities: `v3` is 0.3.0. Its words are on the wire, and never change.
enum Release: CaseIterable {
    case v3, v4, v5, v6, v7, v9, v10, v11, v12

    /// Follows a "+" in a node's version. A note would not do, because notes outlast a rollback.
    var mark: String {
        switch self {
        case .v3: "claims"
        case .v4: "records"
        case .v5: "members"
        case .v6: "access"
        case .v7: "hosting"
        case .v9: "disks"
        case .v10: "unattended"
        case .v11: "sessions"
        case .v12: "r12"
        }
    }

    /// The member that is true in the report of a trial run.
    var flag: String {
        switch self {
        case .v3: "ports"
        case .v5: "guards"
        default: mark
        }
    }

    /// This program's version in gossip. The oldest mark is last, because released versions look for it there.
    static let markedVersion = ([BuildInfo.version] + allCases.reversed().map(\.mark)).joined(separator: "+")
}

/// A node, as gossip or its record describes it.
protocol VersionedNode {
    var version: String { get }
}

extension VersionedNode {
    /// A node's version is empty for a moment after it appears. It counts as current until then.
    func supports(_ capability: Capability) -> Bool {
        version.isEmpty || version.split(separator: "+").contains { $0 == capability.release.mark }
    }
}

extension GossipNode: VersionedNode {}
extension MemberRecord: VersionedNode {}

extension Roster {
    /// Includes the members that are down, because they may return.
    func nodes(without capability: Capability) -> [String] {
        others.filter { !$0.member.supports(capability) }.map(\.id)
    }

    /// Refuses a change that some member could not apply.
    func require(_ capability: Capability, for field: String) throws(Refusal) {
        guard let node = nodes(without: capability).first else { return }
        throw Refusal(.conflict, field: field, "node \(label(node)) runs a version that can't apply this; upgrade it first")
    }
}

/// What a program says about itself after its trial run for an upgrade or a rollback.
struct TrialReport {
    let json: JSONValue

    /// Only older programs ask for these.
    private static let formerFlags = ["clusters", "quotas", "stored_settings", "agents", "usage", "udp"]

    static var own: TrialReport {
        let flags = (["ok"] + formerFlags + Release.allCases.map(\.flag)).map { JSONMember($0, .bool(true)) }
        return TrialReport(json: .object(flags + [JSONMember("version", .string(BuildInfo.version))]))
    }

    func supports(_ capability: Capability) -> Bool { json[capability.release.flag] == .bool(true) }

    /// Whether the program is older than the previous release.
    var isTooOld: Bool { !supports(.affinity) }
}
