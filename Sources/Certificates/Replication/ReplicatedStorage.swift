// The storage of a node without `acme.storage`: the cluster's records, with a copy in the default folder.
//
// The folder's files are imported. It keeps the certificates while the records refuse writes.

import PikoBase
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoReactor

/// Keeps the records and the folder of one CA in step.
final class ReplicatedStorage: CertificateStorage {
    private let loop: Loop
    private let records: CertificateRecords
    private let turns: OrderTurns
    /// The items whose file and record may differ.
    private var unchecked: [StorageItem] = []
    private var failed: Set<StorageItem> = []
    /// The items whose file is newer, because the records have refused a write.
    private(set) var unshared: Set<StorageItem> = []
    private lazy var copier = CallbackTimer(loop) { [weak self] in self?.copyWhenIdle() }
    private var isCopyWaiting = false

    private static let copyTime = Duration.milliseconds(4)
    /// In one job. Orders wait for it.
    private static let copiesMax = 200
    /// With a day to spare.
    private static let week = Duration.days(8)
    private static let orders = "orders/"

    init(root: String, directory: String, _ queue: DiskQueue, _ records: CertificateRecords, _ turns: OrderTurns) {
        (self.loop, self.records, self.turns) = (queue.disk.loop, records, turns)
        super.init(root: root, directory: directory, queue)
        unchecked = names().flatMap { [.state($0), .certificate($0)] } + [.account]
        for path in paths(under: Self.orders) { adoptOrder(path) }
        copier.schedule(after: .zero)
    }

    private func key(_ path: String) -> String { "\(authority)/\(path)" }

    private func path(ofKey key: String) -> String { String(decoding: key.utf8.dropFirst(authority.utf8.count + 1), as: UTF8.self) }

    private func paths(under folder: String) -> [String] { records.keys(under: key(folder)).map(path(ofKey:)) }

    // MARK: Items

    override func names() -> Set<String> { super.names().union(paths(under: "").compactMap { StorageItem(path: $0)?.name }) }

    override var hasAccount: Bool { records[key(StorageItem.account.path)] != nil || super.hasAccount }

    /// The record wins, except over a later certificate. That may come from a rollback, or the record from an old backup.
    override func read(_ item: StorageItem) -> [UInt8]? {
        guard !unshared.contains(item), let shared = records[key(item.path)] else { return super.read(item) }
        guard case .certificate = item, let file = super.read(item), file != shared else { return shared }
        var (ours, theirs) = (file, shared)
        let life = StoredCertificate(file: &theirs)?.life
        guard let own = StoredCertificate(file: &ours), own.life.notBefore > life?.notBefore ?? .zero, own.isUsable else { return shared }
        // A CA may backdate a renewal to before the start of the certificate that it replaces.
        return own.life.notAfter < life?.notAfter ?? .zero ? shared : file
    }

    override func write(_ item: StorageItem, _ bytes: [UInt8]) {
        share(item, bytes)
        super.write(item, bytes)
    }

    /// A record expires long after its certificate, so that deleted names leave no trace. Expiry never removes a file.
    private func share(_ item: StorageItem, _ bytes: [UInt8]) {
        let facts = JSONValue(document: Array(bytes.prefix { $0 != 0x0A })) ?? .null
        let end: UnixTime = max(facts.time("not_after"), facts.time("follows")) + .days(60)
        let isShared = records.put(key(item.path), bytes, expires: item == .account ? nil : max(end, .now + Self.week))
        if isShared { unshared.remove(item) } else { unshared.insert(item) }
    }

    override func remove(_ name: String) {
        for item in [StorageItem.certificate(name), .state(name)] { records.put(key(item.path), nil) }
        super.remove(name)
    }

    /// Takes other nodes' writes. Returns the names that they concern.
    func adopt(_ keys: [String]) -> Set<String> {
        var names: Set<String> = []
        let prefix = key("")
        for key in keys where key.hasPrefix(prefix) {
            let path = path(ofKey: key)
            if path.hasPrefix(Self.orders) { adoptOrder(path) }
            guard let item = StorageItem(path: path), records[key] != nil else { continue }
            unshared.remove(item)
            unchecked.append(item)
            if let name = item.name { names.insert(name) }
        }
        if !copier.isScheduled { copier.schedule(after: .zero) }
        return names
    }

    // MARK: Turns

    override var isBusy: Bool { turns.isAsking || !records.isCaughtUp }

    override func takeTurn(for name: String, _ done: @escaping ([OrderTurn]?) -> Void) {
        let items: [StorageItem] = [.certificate(name), .state(name), .account]
        turns.request(isRegistered ? [name] : [name, TurnTable.account], keys: items.map { key($0.path) }, done)
    }

    // MARK: The ledger

    private func adoptOrder(_ path: String) {
        // The ledger may need an entry for longer than its record lasts.
        guard records.knows(key(path)) else { return }
        let attempt = String(path.dropFirst(Self.orders.count))
        enter(attempt, records[key(path)].flatMap { OrderLedger(text: $0).entries[attempt] })
    }

    override func ledgerChanged(_ attempt: String, _ entry: OrderLedger.Entry?) {
        records.put(
            key(Self.orders + attempt), entry.map { OrderLedger(entries: [attempt: $0]).text }, expires: entry.map { $0.time + Self.week })
    }

    // MARK: Copying

    override func catchUp() {
        super.catchUp()
        guard unchecked.isEmpty else { return }
        // A few are enough to find out whether the cause is gone.
        let waiting = failed.union(unshared)
        let sample = Array(waiting.shuffled().prefix(4))
        copy(sample) { [self] in
            guard !failed.isSuperset(of: sample) else { return }
            unchecked += waiting
            copier.schedule(after: .zero)
        }
    }

    override func close() {
        copier.cancel()
        copy(exchange(&unchecked, with: []).filter { records[key($0.path)] != nil }) {}
    }

    private func copyWhenIdle() {
        // An import must not replace what the cluster already has.
        guard records.isCaughtUp else { return copier.schedule(after: .milliseconds(100)) }
        guard !isCopyWaiting, !unchecked.isEmpty else { return }
        isCopyWaiting = true
        queue.whenIdle { [self] in
            isCopyWaiting = false
            let deadline = SystemClock.now + Self.copyTime
            let items = AnyIterator { [self] in SystemClock.now < deadline ? unchecked.popLast() : nil }
            copy(items.prefix(Self.copiesMax)) { [self] in copier.schedule(after: Self.copyTime * 2) }
        }
    }

    /// Notes the items that should be tried again in `failed`.
    private func copy(_ items: some Sequence<StorageItem>, then done: @escaping () -> Void) {
        var expected: [(item: StorageItem, bytes: [UInt8]?)] = []
        mirror.changing {
            for item in items {
                if reconcile(item) { expected.append((item, file(item))) } else { failed.insert(item) }
            }
        } then: { [self] _ in
            for (item, bytes) in expected {
                if file(item) == bytes { failed.remove(item) } else { failed.insert(item) }
            }
            done()
        }
    }

    private func file(_ item: StorageItem) -> [UInt8]? { super.read(item) }

    /// Gives the file and the record the same contents. Returns false if it should be tried again.
    private func reconcile(_ item: StorageItem) -> Bool {
        guard isPrepared else { return false }
        if item == .account {
            for (attempt, entry) in ledger.entries where !records.knows(key(Self.orders + attempt)) { ledgerChanged(attempt, entry) }
        }
        guard let bytes = read(item) else { return true }
        guard bytes == records[key(item.path)] else {
            if isSound(item) { share(item, bytes) }
            return !unshared.contains(item)
        }
        unshared.remove(item)
        // The record is durable, and mends a file that a power cut has damaged.
        if file(item) != bytes { mirror.set(path(item), to: bytes, isDurable: false) }
        return true
    }

    /// A damaged file must not spread.
    private func isSound(_ item: StorageItem) -> Bool {
        switch item {
        case .certificate(let name): certificate(name)?.isUsable == true
        case .state(let name): record(name) != nil
        case .account: account != nil
        }
    }
}
