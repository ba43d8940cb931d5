// The configuration that a generation of workers runs with, and what was read for it.

import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoReactor
import PikoServerSettings

/// The configuration that a generation of workers runs with. Generations share it, so it never changes.
final class GenerationSetup {
    let config: ServerConfig
    /// Without the tenants and routes.
    let settings: [PikoControl.Setting]
    /// What tokens are checked with.
    let tokenKeys: TokenKeyring
    /// What its ports need for TLS; nil: none speaks it.
    let credentials: NodeCredentials?
    /// What the operator and the tenants hold. Whoever has it already may set it.
    lazy var owners = OwnerMap(config)
    /// Each new worker and the next program get them. Packing thousands of tenants takes a tenth of a second.
    private(set) lazy var packedTenants = config.upstream.tenants.map(\.packed)

    /// `known`: the current setup, whose keys for tokens stay where `isKnown` is true and the settings are the same.
    init(
        _ config: ServerConfig, after known: GenerationSetup? = nil, keySets: FileSnapshot = FileSnapshot(),
        where isKnown: (TokenPort) -> Bool = { _ in false }
    ) {
        self.config = config
        tokenKeys = TokenKeyring(config, after: known?.tokenKeys, keySets: keySets, where: isKnown)
        settings = config.workerSettings.map { PikoControl.Setting(key: $0.0, value: $0.1) }
        credentials = nil
    }

    private init(copying other: GenerationSetup, credentials: NodeCredentials?) {
        config = other.config
        tokenKeys = other.tokenKeys
        settings = other.settings
        self.credentials = credentials
    }

    /// With the files that it names.
    convenience init(reading config: ServerConfig, after known: GenerationSetup? = nil) throws(ConfigError) {
        // The folder's files are only read when they change, but their keys may have changed since.
        let inMainFile = Set(config.upstream.tenants.lazy.filter { !$0.isFromFile && $0.source == .file }.map(\.id))
        let plain = GenerationSetup(config, after: known) { !$0.tenant.isEmpty && !inMainFile.contains($0.tenant) }
        let credentials = try NodeCredentials(reading: config)
        self.init(copying: plain, credentials: credentials)
        if let known, config.upstream.tenants == known.config.upstream.tenants, OwnHosts.areSame(in: config, known.config) {
            owners = known.owners
        }
    }

    func with(credentials: NodeCredentials?) -> GenerationSetup { GenerationSetup(copying: self, credentials: credentials) }

    /// The settings that are not the default. A program that lacks a key understands the others, as long as the key is not used.
    var differing: [(String, String)] {
        let defaults = Dictionary(ServerConfig().flattened) { first, _ in first }
        let tenants = packedTenants.joined().map { (ServerConfig.packedPrefix + $0.0, $0.1) }
        return config.withoutTenants.flattened.filter { defaults[$0.0] != $0.1 } + tenants
    }

    /// How many workers it has.
    var workers: Int { config.server.workers > 0 ? config.server.workers : System.processorCount }

    /// Whether running workers can't apply the change.
    func needsNewWorkers(after old: GenerationSetup) -> Bool {
        workers != old.workers || config.server.ioBackend != old.config.server.ioBackend || config.server.user != old.config.server.user
            || config.server.isFiltered != old.config.server.isFiltered
    }

    /// The cluster's keys: the first one signs, all verify.
    var clusterKeys: [[UInt8]] { config.cluster.gossip.keyBytes }

    var policy: SupervisorPolicy {
        SupervisorPolicy(
            gracePeriod: config.gracePeriod, shutdownDelay: config.shutdownDelay, drainTimeout: config.reload.drainTimeout,
            generationsMax: config.reload.generationsMax)
    }
}

extension ServerConfig {
    fileprivate static let packedPrefix = "large_tenant."

    /// Reads what `GenerationSetup.differing` returned, possibly in another version.
    init(differing pairs: [(String, String)]) throws(ConfigError) {
        try self.init(flattened: Self.understood(pairs))
        let tenants = Self.packedTenants(in: pairs).map(TenantConfig.unpacked)
        // The tenants were checked against each other before. One that can't be read is closed until it is read from its file again.
        upstream.tenants = tenants.map { pairs in
            (try? TenantConfig(flattened: TenantConfig.understood(pairs))) ?? TenantConfig(unreadable: pairs[0].1, pairs)
        }
    }

    /// The settings of each tenant. Its name comes first.
    private static func packedTenants(in pairs: [(String, String)]) -> [[(String, String)]] {
        var tenants: [[(String, String)]] = []
        for (key, value) in pairs where key.hasPrefix(packedPrefix) {
            let path = String(key.dropFirst(packedPrefix.count))
            if path == "id" { tenants.append([]) }
            if !tenants.isEmpty { tenants[tenants.count - 1].append((path, value)) }
        }
        return tenants
    }
}

extension TenantConfig {
    /// The message that tells a worker about the tenant.
    func message(packed: [(String, String)]) -> ControlMessage {
        .tenant(id: id, settings: packed.map { PikoControl.Setting(key: $0.0, value: $0.1) })
    }
}
