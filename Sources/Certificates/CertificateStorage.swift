// The files in `acme.storage`, which the nodes of a cluster may share. docs/dev/certificates.md describes them.
//
// Every file is replaced as a whole, and only by the holder of its lock. Reads and writes go through a `StorageMirror`, so fetch
// a file before you rely on it.

import PikoConfig
import PikoCrypto
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoReactor
import PikoTelemetry

/// A certificate with its key.
struct StoredCertificate {
    let life: CertificateLife
    /// The whole file: the life as a line of JSON, the key and the chain.
    let file: SecretBytes

    init(_ life: CertificateLife, key: String, chain: String) {
        var bytes = life.json.documentBytes + Array("\n\(key)\(chain)".utf8)
        (self.life, file) = (life, SecretBytes(taking: &bytes))
    }

    init?(file bytes: inout [UInt8]) {
        let line = Array(bytes.prefix { $0 != 0x0A })
        guard let json = try? JSONValue.parse(line.span), json.number("not_after") > 0 else { return nil }
        (life, file) = (CertificateLife(json), SecretBytes(taking: &bytes))
    }

    var isUsable: Bool { (try? ACMECrypto.context(file, name: "check")) != nil }
}

/// Reads and writes one storage folder for one CA. `ReplicatedStorage` adds the cluster's records behind the same interface.
class CertificateStorage {
    let root: String
    let directory: String
    let mirror: StorageMirror
    /// As it was last read or written.
    private(set) var ledger = OrderLedger()
    private(set) var isPrepared = false
    /// Gets the path of a file that is damaged, or that is missing and gets other contents.
    var lost: (String) -> Void = { _ in }
    /// The CA's own folder in `root`. Nodes that differ in `acme.directory` must not replace each other's certificates.
    let authority: String
    /// As they were last listed.
    private(set) var namesOfFiles: Set<String> = []
    /// Changes that wait for the ledger's lock. Nil removes an entry.
    private var unwritten: [String: OrderLedger.Entry?] = [:]

    private static let ledgerBytesMax = 16 << 20

    /// Reads the folder while the loop waits, as a start or reload may.
    init(root: String, directory: String, _ queue: DiskQueue) {
        mirror = StorageMirror(queue)
        self.root = root
        self.directory = directory
        let plain = directory.drop { $0 != "/" }.dropFirst(2).prefix(200).map { $0.isLetter || $0.isNumber || $0 == "." ? $0 : "-" }
        authority = "ca/\(String(plain))"
        namesOfFiles = Self.names(in: folder)
        mirror.load(paths(of: namesOfFiles) + [path(.account)])
    }

    var queue: DiskQueue { mirror.queue }
    private var folder: String { "\(root)/\(authority)" }
    var notesFolder: String { "\(root)/notes" }

    /// For a start or reload: prepares the folder and reads the ledger while the loop waits.
    func open() {
        isPrepared = CertificateStorage.makeFolders(subfolders, in: root) == nil
        try? takeLedger(FileCopy(reading: ledgerPath, bytesMax: Self.ledgerBytesMax))
    }

    private var subfolders: [String] {
        [notesFolder, "\(root)/ca", folder] + ["certificates", "state", "locks"].map { "\(folder)/\($0)" }
    }

    /// Creates the folders that are missing. Fails if others can write to one: they could plant links and challenges.
    func prepare(then done: @escaping (SystemError?) -> Void) {
        queue.run(at: root) { [root, subfolders] in
            CertificateStorage.makeFolders(subfolders, in: root)
        } then: { [self] failure in
            if failure == nil { isPrepared = true }
            done(failure)
        }
    }

    private static func makeFolders(_ subfolders: [String], in root: String) -> SystemError? {
        SystemError.catching { () throws(SystemError) in
            try makeParents(of: root)
            for folder in [ProgramEnvironment.realPath(root) ?? root] + subfolders { try FileContents.makePrivateDirectory(folder) }
        }
    }

    private static func makeParents(of path: String) throws(SystemError) {
        guard let slash = path.lastIndex(of: "/"), slash != path.startIndex, !FileContents.isDirectory(String(path[..<slash])) else {
            return
        }
        try makeParents(of: String(path[..<slash]))
        try FileContents.makePrivateDirectory(String(path[..<slash]))
    }

    func path(_ item: StorageItem) -> String { "\(folder)/\(item.path)" }

    func paths(of names: some Sequence<String>) -> [String] { names.flatMap { [path(.certificate($0)), path(.state($0))] } }

    /// Reads the account and the files of these names again.
    func fetch(_ names: [String] = [], then done: @escaping () -> Void) { mirror.fetch(paths(of: names) + [path(.account)], then: done) }

    func read(_ item: StorageItem) -> [UInt8]? { try? mirror[path(item)]?.contents() }

    func write(_ item: StorageItem, _ bytes: [UInt8]) { mirror.set(path(item), to: bytes) }

    /// Repeats the writes that have failed or had to wait.
    func catchUp() { if !unwritten.isEmpty { changeLedger({ _ in }, then: { _ in }) } }

    /// Completes the folder for the next program.
    func close() {}

    /// For a start or reload: reads the parts of the storage that belong to other CAs.
    var others: [CertificateStorage] {
        let all = (try? FileContents.names(in: "\(root)/ca")) ?? []
        return all.filter { "ca/\($0)" != authority }.map { CertificateStorage(root: root, directory: "//\($0)", queue) }
    }

    private func readOrReport(_ item: StorageItem) -> [UInt8]? {
        let bytes = read(item)
        if bytes == nil, mirror[path(item)]?.isDamaged == true { lost(path(item)) }
        return bytes
    }

    private func json(_ item: StorageItem) -> JSONValue? {
        guard let bytes = readOrReport(item) else { return nil }
        let json = try? JSONValue.parse(bytes.span)
        if json == nil { lost(path(item)) }
        return json
    }

    // MARK: Locks

    /// Whether `takeTurn` has to wait.
    var isBusy: Bool { false }

    /// Excludes the nodes that don't see this folder's locks. `done` gets the name's turn and then the account's, or nil if another
    /// node has one of them.
    func takeTurn(for name: String, _ done: @escaping ([OrderTurn]?) -> Void) { done([]) }

    private func lockPath(_ name: String) -> String { "\(folder)/locks/\(StorageItem.fileName(name))" }

    /// Nil if another node or job has the lock.
    typealias Locking = Result<HeldLock?, SystemError>

    /// Takes the name's lock, and then fetches its files.
    func lock(_ name: String, then done: @escaping (Locking) -> Void) {
        prepare { [self] failure in
            if let failure { return done(.failure(failure)) }
            HeldLock.take(lockPath(name), on: queue) { [self] lock in fetch([name]) { done(lock) } }
        }
    }

    func lockAccount(then done: @escaping (Locking) -> Void) {
        HeldLock.take("\(folder)/account.lock", on: queue) { [self] lock in fetch { done(lock) } }
    }

    // MARK: Names

    /// All names that have a certificate or a record.
    func names() -> Set<String> { namesOfFiles }

    /// Updates `namesOfFiles`.
    func list(then done: @escaping () -> Void) {
        queue.run(at: folder) { [folder] in
            CertificateStorage.names(in: folder)
        } then: { [self] names in
            namesOfFiles = names
            done()
        }
    }

    private static func names(in folder: String) -> Set<String> {
        let paths = ["certificates", "state"].flatMap { part in
            ((try? FileContents.names(in: "\(folder)/\(part)")) ?? []).map { "\(part)/\($0)" }
        }
        return Set(paths.compactMap { StorageItem(path: $0)?.name })
    }

    func stamp(_ name: String) -> FileStamp? { mirror[path(.certificate(name))]?.stamp }

    func certificate(_ name: String) -> StoredCertificate? {
        guard var bytes = readOrReport(.certificate(name)) else { return nil }
        let certificate = StoredCertificate(file: &bytes)
        if certificate == nil { lost(path(.certificate(name))) }
        return certificate
    }

    func save(_ certificate: StoredCertificate, of name: String) {
        var bytes = certificate.file.withSpan { span in span.indices.map { span[$0] } }
        defer { SecretBytes.wipe(&bytes) }
        namesOfFiles.insert(name)
        write(.certificate(name), bytes)
    }

    func record(_ name: String) -> CertificateRecord? { json(.state(name)).map { CertificateRecord($0) } }

    func save(_ record: CertificateRecord, of name: String) { write(.state(name), record.json.documentBytes) }

    func remove(_ name: String) {
        for file in [path(.certificate(name)), path(.state(name)), lockPath(name)] { mirror.set(file, to: nil) }
    }

    // MARK: The account

    /// The URL is empty until the CA has registered the key.
    var account: (key: String, url: String)? { json(.account).map { ($0.text("key"), $0.text("url")) } }

    /// Also true for a damaged one.
    var hasAccount: Bool { mirror[path(.account)] != nil }

    var isRegistered: Bool { account?.url.isEmpty == false }

    func saveAccount(key: String, url: String) {
        if !hasAccount, names().contains(where: { stamp($0) != nil }) { lost(path(.account)) }
        write(.account, JSONValue(fields: ["key": .string(key), "url": .string(url)]).documentBytes)
    }

    // MARK: The ledger

    private var ledgerPath: String { "\(folder)/orders" }

    private func takeLedger(_ file: FileCopy) throws(SystemError) {
        if !file.isMissing {
            let text = try file.contents()
            ledger = OrderLedger(text: text)
            if ledger.entries.count < text.split(separator: 0x0A).count { lost(ledgerPath) }
        }
        for (id, entry) in unwritten { ledger.entries[id] = entry }
    }

    /// Changes the ledger under its lock. `done` gets false if another node has the lock.
    func changeLedger(_ change: @escaping (inout OrderLedger) -> Void, then done: @escaping (Result<Bool, SystemError>) -> Void) {
        HeldLock.take("\(ledgerPath).lock", on: queue) { [self] attempt in
            guard case .success(let lock?) = attempt else { return done(attempt.map { _ in false }) }
            queue.run(at: ledgerPath) { [ledgerPath] in
                FileCopy(reading: ledgerPath, bytesMax: CertificateStorage.ledgerBytesMax)
            } then: { [self] file in
                if let failure = SystemError.catching({ () throws(SystemError) in try takeLedger(file) }) { return done(.failure(failure)) }
                var changed = ledger
                change(&changed)
                withExtendedLifetime(lock) { writeLedger(changed, then: done) }
            }
        }
    }

    private func writeLedger(_ changed: OrderLedger, then done: @escaping (Result<Bool, SystemError>) -> Void) {
        guard changed != ledger || !unwritten.isEmpty else { return done(.success(true)) }
        queue.run(at: ledgerPath) { [ledgerPath] in
            SystemError.catching { () throws(SystemError) in try FileContents.replace(ledgerPath, with: changed.text) }
        } then: { [self, before = ledger.entries, written = unwritten] failure in
            if let failure { return done(.failure(failure)) }
            // Other nodes' entries may have arrived during the write.
            unwritten = unwritten.filter { written[$0.key] != .some($0.value) }
            ledger = changed
            for (id, entry) in unwritten { ledger.entries[id] = entry }
            for attempt in Set(before.keys).union(changed.entries.keys) where before[attempt] != changed.entries[attempt] {
                ledgerChanged(attempt, changed.entries[attempt])
            }
            done(.success(true))
        }
    }

    /// Records an attempt's end, now or with a later `catchUp`.
    func settle(
        _ attempt: String, _ entry: OrderLedger.Entry?, changing change: @escaping (inout OrderLedger) -> Void = { _ in },
        then done: @escaping () -> Void
    ) {
        enter(attempt, entry)
        ledgerChanged(attempt, entry)
        changeLedger(change) { _ in done() }
    }

    /// Changes an entry in memory. The file follows with the next write.
    func enter(_ attempt: String, _ entry: OrderLedger.Entry?) {
        unwritten.updateValue(entry, forKey: attempt)
        ledger.entries[attempt] = entry
    }

    /// Called for each entry that this node changes.
    func ledgerChanged(_ attempt: String, _ entry: OrderLedger.Entry?) {}
}
