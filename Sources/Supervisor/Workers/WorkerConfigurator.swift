// Sends the configuration to workers: all of it to a new worker, and only the changes to a running one.

import PikoConfig
import PikoControl
import PikoCrypto
import PikoFeatureSeam
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// What a worker needs to know to get from one configuration to another.
struct SettingsDifference {
    let hasOtherSettings: Bool
    let hasOtherCredentials: Bool
    let hasOtherRoutes: Bool
    let tenants: TenantChanges
    /// Ports with changed keys for tokens.
    let ports: Set<TokenPort>

    init(from old: GenerationSetup, to new: GenerationSetup) {
        hasOtherSettings = old.settings != new.settings || old.clusterKeys != new.clusterKeys
        hasOtherCredentials = new.credentials.map { fresh in old.credentials.map { !fresh.isSame(as: $0) } ?? true } ?? false
        hasOtherRoutes = old.config.proxy.routes != new.config.proxy.routes
        tenants = TenantChanges(from: old.config.upstream.tenants, to: new.config.upstream.tenants)
        ports = new.tokenKeys.changes(since: old.tokenKeys)
    }
}

/// Sends settings, tenants, keys and certificates to workers.
final class WorkerConfigurator {
    private let lifecycle: Lifecycle
    private let identity: NodeIdentity
    private let memory: NodeMemory
    private let registry: Registry
    private let tls: NodeTLS
    private let keySets: KeySets
    private let revocations: RevocationWatcher
    private let log: Logger
    /// Called when another configuration has come into effect.
    var changed: () -> Void = {}

    init(
        lifecycle: Lifecycle, identity: NodeIdentity, memory: NodeMemory, registry: Registry, tls: NodeTLS, keySets: KeySets,
        revocations: RevocationWatcher, log: Logger
    ) {
        self.lifecycle = lifecycle
        self.identity = identity
        self.memory = memory
        self.registry = registry
        self.tls = tls
        self.keySets = keySets
        self.revocations = revocations
        self.log = log
    }

    /// Configures a worker that has just sent its greeting.
    func configure(_ link: WorkerLink) {
        guard let process = registry.processes[link.worker], let setup = lifecycle.setups[process.generation] else { return }
        tls.give(setup, to: process)
        link.send(.configure(message(setup, for: process)), lending: memory.descriptors)
        noteSent("server", setup.config.workerSettings, to: process)
        for (tenant, packed) in zip(setup.config.upstream.tenants, setup.packedTenants) { send(tenant, packed, to: process) }
        for message in setup.tokenKeys.messages(keySets) { link.send(message) }
        for message in revocations.list.messages(for: setup.config) { link.send(message) }
        apply(process, routes: setup.config.proxy.routes)
    }

    private func send(_ tenant: TenantConfig, _ packed: [(String, String)], to process: WorkerProcess) {
        process.link.send(tenant.message(packed: packed))
        noteSent("tenant \(tenant.id)", tenant.flattened, to: process)
    }

    /// The worker logs the same digest for what it has read.
    private func noteSent(_ part: String, _ pairs: @autoclosure () -> [(String, String)], to process: WorkerProcess) {
        log.debug(.server, "settings sent") {
            $0.field("to_worker", UInt64(process.worker))
            $0.field("part", part)
            $0.field("digest", SettingsDigest(nodeKey: identity.directKey).text(of: pairs()))
        }
    }

    /// Ends a configuration's messages. `routes`: nil if the operator's routes stay.
    private func apply(_ process: WorkerProcess, routes: [HostRoute]?) {
        var fields = ControlFields()
        if let routes {
            for page in Self.pages(of: PreviousRelease.routes(routes, forWorkerOf: process.version).map(\.settingText)) {
                process.link.send(.hostRoutes(page))
                noteSent("routes", page.map { ("routes", $0) }, to: process)
            }
            fields.set(.hostRoutes, bytes: [])
        }
        process.link.send(.apply(generation: process.generation), fields: fields)
    }

    /// Each fits into one message.
    static func pages(of routes: [String]) -> [[String]] {
        var pages: [[String]] = []
        var bytes = 0
        for text in routes {
            bytes += text.utf8.count
            if pages.isEmpty || pages[pages.count - 1].count == ControlLimits.hostRoutesMax || bytes > ControlLimits.hostRoutePageBytesMax {
                pages.append([])
                bytes = text.utf8.count
            }
            pages[pages.count - 1].append(text)
        }
        return pages
    }

    /// The configuration without its tenants, and the worker's place.
    private func message(_ setup: GenerationSetup, for process: WorkerProcess) -> WorkerSetup {
        WorkerSetup(
            index: UInt32(process.place), generation: process.generation, worker: process.worker, slab: UInt32(process.slab),
            nodeStart: identity.started, directKey: identity.directKey, nodeID: registry.nodeID, clusterKeys: setup.clusterKeys,
            settings: PreviousRelease.settings(setup.settings, forWorkerOf: process.version))
    }

    /// Sends the changes. They take effect together, with the final `apply`.
    private func tell(_ process: WorkerProcess, _ new: GenerationSetup, _ difference: SettingsDifference) {
        let link = process.link
        if difference.hasOtherCredentials { tls.give(new, to: process) }
        if difference.hasOtherSettings {
            link.send(.settings(message(new, for: process)))
            noteSent("server", new.config.workerSettings, to: process)
        }
        for tenant in difference.tenants.changed {
            send(tenant, PreviousRelease.settings(of: tenant, forWorkerOf: process.version).packed, to: process)
        }
        for id in difference.tenants.gone { link.send(.tenant(id: id, settings: [])) }
        let changed = Set(difference.tenants.changed.map(\.id))
        let keys = new.tokenKeys.messages(keySets) {
            let isOfServer = $0.tenant.isEmpty || $0.issuer != nil
            return difference.ports.contains($0) || (isOfServer ? difference.hasOtherSettings : changed.contains($0.tenant))
        }
        for message in keys { link.send(message) }
        apply(process, routes: difference.hasOtherRoutes ? new.config.proxy.routes : nil)
    }

    /// Sends the changes to workers, and returns those that it has told.
    @discardableResult
    func tellWorkers(_ new: GenerationSetup, _ isMeant: (WorkerProcess) -> Bool) -> Set<UInt32> {
        var differences: [UInt32: SettingsDifference] = [:]
        var told: Set<UInt32> = []
        for process in registry.processes.workers
        where process.link.hasGreeted && !lifecycle.machine.isLeaving(process.worker) && isMeant(process) {
            guard let old = lifecycle.setups[process.generation] else { continue }
            let difference = differences[process.generation] ?? SettingsDifference(from: old, to: new)
            differences[process.generation] = difference
            tell(process, new, difference)
            told.insert(process.worker)
        }
        for generation in lifecycle.setups.keys where generation <= lifecycle.machine.currentGeneration {
            lifecycle.setups[generation] = new
        }
        self.changed()
        return told
    }
}
