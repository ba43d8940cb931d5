// The part of the cluster's records that belongs to automatic certificates, and the calls about it.

import PikoBase
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoRecords

/// Tells this node's writes from those of others, and bounds their number.
final class CertificateRecords {
    /// Gets the keys that other nodes have changed.
    var changed: ([String]) -> Void = { _ in }
    private let store: any FeatureRecords
    private let calls: any FeatureCalls
    private var keyInWriting: RecordKey?

    private static let kind = RecordKind("acme")
    /// Agents cause orders, so certificates must leave room for the operator's records.
    static let countMax = 40_000

    init(_ parts: any FeatureParts) { (store, calls) = (parts.records, parts.calls) }

    var nodeID: String { store.nodeID }
    var peers: [String] { store.peers }
    /// Also true for a node that has given up finding its peers.
    var isCaughtUp: Bool { !store.isCatchingUp }

    subscript(key: String) -> [UInt8]? { store.map.value(RecordKey(Self.kind, key)) }

    /// Also true for a deleted record.
    func knows(_ key: String) -> Bool { store.map[RecordKey(Self.kind, key)] != nil }

    func keys(under prefix: String) -> [String] { store.map.records(of: Self.kind).map(\.key.name).filter { $0.hasPrefix(prefix) } }

    /// Nil deletes. Returns false if there is no room. The write spreads in the background.
    @discardableResult
    func put(_ name: String, _ bytes: [UInt8]?, expires: UnixTime? = nil) -> Bool {
        if self[name] == bytes || expires.map({ $0 <= .now }) == true { return true }
        guard self[name] != nil || name.hasPrefix(SharedChallenges.prefix) || store.map.count(of: Self.kind) < Self.countMax else {
            return false
        }
        let (key, end) = (RecordKey(Self.kind, name), expires.map { UInt64($0.seconds) })
        keyInWriting = key
        store.write([bytes.map { .set(key, $0, expires: end) } ?? .delete(key)], isBestEffort: true) { _ in }
        keyInWriting = nil
        return self[name] == bytes
    }

    func storeChanged(_ keys: [RecordKey]) {
        let names = keys.filter { $0.kind == Self.kind && $0 != keyInWriting }.map(\.name)
        if !names.isEmpty { changed(names) }
    }

    /// `done` gets nil if the peer does not answer.
    func call(_ peer: String, _ name: String, _ request: JSONValue, _ done: @escaping (JSONValue?) -> Void) {
        calls.call(peer, name, request.documentBytes, timeout: .seconds(2)) { done((try? $0.get()).flatMap { JSONValue(document: $0) }) }
    }

    func answer(_ name: String, _ handler: @escaping (JSONValue, _ peer: String) -> JSONValue) {
        calls.serve(name) { request, peer, reply in reply(handler(JSONValue(document: request) ?? .null, peer).documentBytes) }
    }
}
