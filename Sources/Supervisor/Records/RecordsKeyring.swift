// The node's records key: reads its file, and gives a running cluster its first one. See docs/security.md.

import PikoBase
import PikoFeatureSeam
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Supplies the secrets of calls between nodes.
final class RecordsKeyring {
    private(set) var key: RecordsKey?
    /// Why the key's file can't be used.
    private(set) var failure: String?
    private let folder: StateFolder
    private let calls: NodeCalls
    private let queue: DiskQueue
    /// Who waits for the key that this node is handing out.
    private var waiting: [(Result<RecordsKey, CallFailure>) -> Void] = []

    /// Names a key file outside the state folder, such as a mounted Secret.
    static let fileVariable = "PIKO_RECORDS_KEY_FILE"
    static let givenPath = ProgramEnvironment.variables[fileVariable].flatMap { $0.isEmpty ? nil : $0 }
    private static let service = "records-key"

    init(in folder: StateFolder, calls: NodeCalls) {
        self.folder = folder
        self.calls = calls
        queue = DiskQueue(folder.disk)
        calls.serve(Self.service) { [unowned self] request, sender, reply in take(request, from: sender) { reply(Array(($0 ?? "").utf8)) } }
    }

    var path: String? { Self.givenPath ?? (folder.path().isEmpty ? nil : "\(folder.path())/\(RecordsKey.fileName)") }

    /// An unreadable key closes all calls: falling back to the gossip key would admit its holders.
    func secrets(_ config: ServerConfig) -> Result<[[UInt8]], CallFailure> {
        if key == nil, let failure { return .failure(.failed(failure)) }
        let secrets = config.cluster.gossip.keyBytes.map { RecordsKey.callSecret(key, gossipKey: $0, cluster: config.cluster.id) }
        return secrets.isEmpty ? .failure(.noClusterKey) : .success(secrets)
    }

    /// Reads the file again. A running node keeps its last good key, and restores a missing file.
    func refresh() {
        queue.finishIfPermitted()
        guard let path, queue.isIdle else { return }
        queue.run(at: path, { FileCopy(reading: path, bytesMax: 4_096) }, then: { [self] in follow($0, at: path) })
    }

    private func follow(_ file: FileCopy, at path: String) {
        do throws(SystemError) {
            let found = RecordsKey(text: String(decoding: try file.contents(), as: UTF8.self))
            key = found ?? key
            failure = found == nil ? "\(path) must hold one word of 32 to 256 characters; copy it from another node" : nil
        } catch {
            guard Self.givenPath == nil, file.isMissing else { return failure = error.description }
            guard let key else { return failure = nil }
            store(key) { [self] in failure = $0 }
        }
    }

    /// Changes the key at this node only. Returns why it can't. The loop waits, as for the reload that comes with new keys.
    func replace(_ new: RecordsKey) -> String? {
        var reason: String?
        queue.finishAll()
        folder.disk.waiting { store(new) { reason = $0 } }
        return reason
    }

    private func store(_ new: RecordsKey, then done: @escaping (_ failure: String?) -> Void) {
        guard Self.givenPath == nil else { return done("the records key comes from \(Self.fileVariable); change that file") }
        guard let path else { return done(RecordLog.noFolder) }
        queue.run(at: path) {
            SystemError.catching { () throws(SystemError) in try FileContents.replace(path, with: Array(new.text.utf8)) }
        } then: { [self] error in
            if let error { return done(error.description) }
            (key, failure) = (new, nil)
            folder.log.info(.cluster, "stored the records key") { $0.field("fingerprint", new.clusterID) }
            done(nil)
        }
    }

    // MARK: The first key

    /// Makes a key if there is none. First asks whether all members can take it, because a node that misses it is locked out.
    func ensure(members: [String], done: @escaping (Result<RecordsKey, CallFailure>) -> Void) {
        folder.disk.waiting(refresh)
        if let key, waiting.isEmpty { return done(.success(key)) }
        waiting.append(done)
        guard waiting.count == 1 else { return }
        ask(members, []) { [self] refusal in
            if let refusal = refusal ?? obstacle { return finish(.failure(.failed("cannot create a records key: \(refusal)"))) }
            let new = RecordsKey(bytes: Random.bytes(32))
            ask(members, Array(new.text.utf8)) { [self] refusal in
                guard let reason = replace(new) ?? refusal else { return finish(.success(new)) }
                finish(.failure(.failed("a node lacks the new records key; copy \(RecordsKey.fileName) to its state folder: \(reason)")))
            }
        }
    }

    private func finish(_ result: Result<RecordsKey, CallFailure>) {
        let served = waiting
        waiting = []
        for done in served { done(result) }
    }

    private func ask(_ members: [String], _ request: [UInt8], done: @escaping (_ refusal: String?) -> Void) {
        guard !members.isEmpty else { return done(nil) }
        var (awaited, refusals) = (members.count, [String]())
        for member in members {
            calls.call(member, Self.service, request) { result in
                switch result {
                case .success(let text): if !text.isEmpty { refusals.append("\(member): \(String(decoding: text, as: UTF8.self))") }
                case .failure(let failure): refusals.append("\(member): \(failure)")
                }
                awaited -= 1
                if awaited == 0 { done(refusals.isEmpty ? nil : refusals.sorted().joined(separator: "; ")) }
            }
        }
    }

    /// Why this node can't take a first key. A key is never replaced by a call, so new keys never travel under old ones.
    private var obstacle: String? { key != nil ? "it has a records key already" : failure ?? RecordStore.whyNotLasting(folder.path()) }

    /// An empty request only asks. `done` gets the reason why the node refuses.
    private func take(_ request: [UInt8], from sender: String, then done: @escaping (String?) -> Void) {
        if let stall = folder.stall { return done(stall) }
        // Another node's key may be on its way to the disk.
        queue.whenIdle { [self] in
            if let obstacle { return done(obstacle) }
            if request.isEmpty { return done(waiting.isEmpty ? nil : "it is creating a key itself; try again") }
            guard let new = RecordsKey(text: String(decoding: request, as: UTF8.self)) else {
                return done("the key of \(sender) is malformed")
            }
            store(new, then: done)
        }
    }
}
