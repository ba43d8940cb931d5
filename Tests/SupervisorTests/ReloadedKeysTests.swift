// Changes each key of the server and the agent in turn. A reload must act on it, or say that it needs a restart.

import PikoBase
import Testing

@testable import PikoAgent
@testable import PikoConfig
@testable import PikoServerSettings
@testable import PikoSupervisor

/// A configuration that differs from another in one key.
private struct Change<Root: Configuration> {
    let path: String
    let traits: SettingTraits
    let config: Root

    /// Each key takes the first of these that changes its value.
    private static var values: [String] {
        [
            "true", "false", "7", "77s", "1024", "7s", "8388608", "0.5", "other", "reno", "127.0.0.7:7", "127.0.0.7", "/other",
            "https://other.example", "https://*.other.example", "other.example", "ada@other.example", "other=value", "user:password",
            "other.example=web", "match=web&token=required", "whsec_Qk7vR2mZp9Lw4Xc8Nt1Hs6Bd3Fy0Gj5A",
        ]
    }

    /// One for each key, also for those of a list's last element. Keys that are only accepted have no value.
    static func all(of base: Root) -> [Change] {
        let elementKeys = Root.schema.lists.flatMap { $0.settings($0.count(base) - 1) }
        let ownKeys = Root.schema.settings.filter { setting in !Root.schema.ignored.contains { setting.path.hasPrefix($0) } }
        return (ownKeys + elementKeys).compactMap { setting in
            let words = setting.placeholder.split(separator: "|").map(String.init)
            for value in values + words {
                var config = base
                guard (try? setting.assign(&config, value)) != nil, setting.texts(config) != setting.texts(base) else { continue }
                return Change(path: setting.path, traits: setting.traits, config: config)
            }
            Issue.record("\(setting.path) takes none of the test's values; add one")
            return nil
        }
    }

    /// The defaults, with two elements in each list.
    static var base: Root {
        var config = Root()
        for list in Root.schema.lists + Root.schema.lists { list.append(&config) }
        return config
    }

    /// A name that ends with a dot stands for a section.
    func isAmong(_ keys: [String]) -> Bool {
        keys.contains { $0 == path || $0.hasSuffix(".") && path.hasPrefix($0) }
    }
}

@Suite struct ReloadedKeysTests {
    // MARK: The agent

    /// The running agent applies these without new tunnels.
    private static let agentKeysAppliedInPlace = [
        "connect.timeout", "server.", "label", "control.", "inspect.", "log.level", "log.subsystems", "qr", "grace_period", "reload.",
    ]
    /// These apply to new connections. An agent that can revert its configuration tries them with new tunnels.
    private static let agentKeysOfNewConnections = [
        "connect.tenant_id", "connect.token", "connect.token_file", "connect.proxy_url", "connect.proxy_url_file",
    ]

    @Test func agentActsOnEveryKey() {
        var base = Change<AgentConfig>.base
        base.listeners[0].endpointID = "first"
        base.listeners[1].endpointID = "second"
        let untouched: [ReloadPlan.Source] = [.kept(old: 0), .kept(old: 1)]
        let replaced: [ReloadPlan.Source] = [.replaces(old: 0), .replaces(old: 1)]
        for change in Change.all(of: base) {
            let sources = ReloadPlan(from: base, to: change.config).sources
            let note: Comment = "\(change.path)"
            if !ReloadPlan.restartKeys(from: base, to: change.config).isEmpty || change.isAmong(Self.agentKeysAppliedInPlace) {
                #expect(sources == untouched, note)
            } else if change.isAmong(Self.agentKeysOfNewConnections) {
                #expect(sources == untouched, note)
                #expect(ReloadPlan(from: base, to: change.config, provesConnect: true).sources == replaced, note)
            } else if change.path == "listeners.1.endpoint_id" {
                #expect(sources == [.kept(old: 0), .added], note)
            } else if change.isAmong(["listeners.1.access_log."]) {
                #expect(sources == [.kept(old: 0), .keptWithOtherLog(old: 1)], note)
            } else if change.isAmong(["listeners.1."]) {
                #expect(sources == [.kept(old: 0), .replaces(old: 1)], note)
            } else {
                #expect(sources == replaced, "a reload ignores \(change.path), and does not say that it needs a restart")
            }
        }
    }

    // MARK: The server

    /// A process gets these when it starts.
    private static let keysOfNewWorkers = ["server.workers", "server.io_backend", "server.user", "server.seccomp"]
    private static let keysOfThePolicy = ["grace_period", "shutdown_delay", "reload."]
    /// Workers don't get these. The supervisor's parts read them from the configuration in force.
    private static let keysOfTheSupervisor = ["events.", "acme.eab."]

    @Test func serverActsOnEveryKey() {
        var base = Change<ServerConfig>.base
        base.upstream.tenants[0].id = "first"
        base.upstream.tenants[1].id = "second"
        base.server.workers = 1
        let before = GenerationSetup(base)
        for change in Change.all(of: base) {
            let note: Comment = "\(change.path)"
            let needsRestart = change.traits.contains(.needsRestart)
            if change.isAmong(["cluster."]) {
                #expect(base.cluster.reloaded(with: change.config.cluster) == (needsRestart ? base : change.config).cluster, note)
            }
            if needsRestart {
                #expect(Cluster.fixedKeys(base, change.config) == [change.path], note)
                continue
            }
            let after = GenerationSetup(change.config)
            #expect(after.needsNewWorkers(after: before) == change.isAmong(Self.keysOfNewWorkers), note)
            #expect((after.policy != before.policy) == change.isAmong(Self.keysOfThePolicy), note)
            if change.isAmong(Self.keysOfTheSupervisor) || change.path.hasSuffix("client_secret") { continue }
            let difference = SettingsDifference(from: before, to: after)
            let isSent = difference.hasOtherSettings || difference.hasOtherRoutes || !difference.tenants.changed.isEmpty
            #expect(isSent, "running workers never hear of \(change.path)")
        }
    }
}
