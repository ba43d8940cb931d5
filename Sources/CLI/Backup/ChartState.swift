// Turns the state folder of a backup into that of a new release's first pod. Pure.
//
// The chart decides ports, certificates and cluster keys. The other settings and the token keys become records, which every later pod gets.

import PikoConfig
import PikoJSON
internal import PikoMigrations
import PikoNodeState
internal import PikoOwners
import PikoRecords
import PikoServerSettings

struct ChartState {
    private(set) var files: [String: [UInt8]]
    /// The backup's settings that no longer apply.
    let droppedKeys: [String]

    /// These always differ, so nobody needs a warning.
    private static let placeKeys = ["proxy.bind_addr", "upstream.bind_addr", "cluster.id", "server.domain"]
    /// These depend on the way into the cluster, or on files that somebody renews.
    private static let entranceKeys =
        [
            "proxy.ports", "proxy.tls.client", "trusted_proxies", "acme.accept_terms", "acme.directory", "acme.root_cas", "acme.eab",
            "acme.dns",
        ]
        + ["proxy_protocol", "tls.cert", "tls.key", "tls.certs"].flatMap { ["proxy.\($0)", "upstream.\($0)"] }
    private static let machineFiles = [
        StoredSettings.nodeName, StoredSettings.clusterKeyName, RecordsKey.fileName, NodeAddress.Origin.fileName, FormsOf0_4_0.peersFile,
    ]
    private static let replacedKinds: Set<RecordKind> = [.node, .settings, .settingsField, .tokenKey]

    /// `chart`: the pod's own settings, with files named by their digests. `run`: a random number.
    init(_ saved: [String: [UInt8]], chart: SettingValues, run: UInt64) throws(ConfigError) {
        let own = try SettingValues(StoredSettings.nodeName, in: saved)
        let shared = try SettingValues(StoredSettings.sharedName, in: saved)
        let before = shared.merging(own).filter { SharedKeys.contains($0) || $0 == "acme.dns.hook" }.removing(Self.placeKeys)
        let isAutomatic = chart["acme.accept_terms"] == "true"
        let endsTLS = isAutomatic || !chart.under("proxy.tls").texts.isEmpty
        if !endsTLS, let key = ["proxy.tls.client_cas", "upstream.tls.client_cas"].first(where: { !before[$0].isEmpty }) {
            throw ConfigError(
                "\(key): the backup demands client certificates, so the pods must terminate TLS; install without Ingress or Gateway")
        }
        let unused = (isAutomatic ? [] : ["acme"]) + (endsTLS ? [] : ["proxy.tls", "upstream.tls"])
        let kept = before.removing(Self.entranceKeys + unused).removing(chart.keys)
        let after = kept.merging(chart)
        if !own["upstream.tenants_dir"].isEmpty, chart["upstream.tenants_dir"].isEmpty {
            throw ConfigError(
                "upstream.tenants_dir: the backup has tenants in files; mount them with extraVolumes, and set this key in server.config")
        }
        if let pattern = [shared, own].flatMap({ LostGuards.patterns(from: $0.rules, to: after.rules) }).first {
            let key = after.rules.key
            throw ConfigError("\(key): \"\(pattern)\" would lose a guard of the backup; correct or remove server.config.\(key)")
        }
        droppedKeys = before.keys.filter { before.under($0) != after.under($0) }

        let bundle = try SettingsBundle(kept, files: saved)
        try SharedKeys.checkSize(bundle)
        files = saved.filter { !Self.machineFiles.contains($0.key) }.merging(bundle.stateFiles(as: StoredSettings.sharedName)) { $1 }
        // An entry that leaves the node's list counts as lifted.
        if let list = files.removeValue(forKey: own[RevocationFile.key]) { files[DomainFiles.revocationsName] = list }
        files[RecordFile.name] = try Self.records(of: saved, settings: bundle, run: run)
    }

    private static func records(of saved: [String: [UInt8]], settings: SettingsBundle, run: UInt64) throws(ConfigError) -> [UInt8] {
        let keys = JoinToken.tokenKeyNames.compactMap { name in saved[name].map { RecordChange.set(RecordKey(.tokenKey, name), $0) } }
        var map = RecordMap()
        do {
            let former = try saved[RecordFile.name].map { try RecordFile(reading: $0).map.all } ?? []
            map.insert(former.filter { !replacedKinds.contains($0.key.kind) })
            let base = FieldRecords.markedAsCopy(settings.json)
            try map.apply(keys + [.set(.sharedSettings, base.documentBytes)], as: RecordAuthor(node: "restore", run: run))
        } catch {
            throw ConfigError("cannot restore the records: \(error)")
        }
        return RecordFile.bytes(of: map, marker: run)
    }
}

extension SettingValues {
    /// The settings in one file of a backup. Empty if it is missing.
    init(_ name: String, in files: [String: [UInt8]]) throws(ConfigError) {
        try self.init(ConfigFile(name: name, bytes: files[name] ?? []))
    }
}
