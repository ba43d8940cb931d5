// The files in `acme.storage`, which the nodes of a cluster may share. docs/dev/certificates.md describes them.
//
// Every file is replaced as a whole, and only by the holder of its lock.

import PikoConfig
import PikoCrypto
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
    /// As it was last read or written.
    private(set) var ledger = OrderLedger()
    private(set) var isPrepared = false
    /// Gets the path of a file that is damaged, or that is missing and gets other contents.
    var lost: (String) -> Void = { _ in }
    /// The CA's own folder in `root`. Nodes that differ in `acme.directory` must not replace each other's certificates.
    let authority: String
    private var ledgerStamp: FileStamp?
    /// Changes that wait for the ledger's lock. Nil removes an entry.
    private var unwritten: [String: OrderLedger.Entry?] = [:]

    private static let fileBytesMax = 131_072

    init(root: String, directory: String) {
        self.root = root
        self.directory = directory
        let plain = directory.drop { $0 != "/" }.dropFirst(2).prefix(200).map { $0.isLetter || $0.isNumber || $0 == "." ? $0 : "-" }
        authority = "ca/\(String(plain))"
    }

    private var folder: String { "\(root)/\(authority)" }
    var notesFolder: String { "\(root)/notes" }

    /// Creates the folders that are missing. Throws if others can write to one: they could plant links and challenges.
    func prepare() throws(SystemError) {
        try makeParents(of: root)
        let own = ["certificates", "state", "locks"].map { "\(folder)/\($0)" }
        for folder in [ProgramEnvironment.realPath(root) ?? root, notesFolder, "\(root)/ca", folder] + own {
            try FileContents.makePrivateDirectory(folder)
        }
        isPrepared = true
    }

    private func makeParents(of path: String) throws(SystemError) {
        guard let slash = path.lastIndex(of: "/"), slash != path.startIndex, !FileContents.isDirectory(String(path[..<slash])) else {
            return
        }
        try makeParents(of: String(path[..<slash]))
        try FileContents.makePrivateDirectory(String(path[..<slash]))
    }

    func path(_ item: StorageItem) -> String { "\(folder)/\(item.path)" }

    func read(_ item: StorageItem) -> [UInt8]? { try? FileContents.readFile(path(item), bytesMax: Self.fileBytesMax) }

    func write(_ item: StorageItem, _ bytes: [UInt8]) throws(SystemError) { try FileContents.replace(path(item), with: bytes) }

    /// Repeats the writes that have failed or had to wait.
    func catchUp() { if !unwritten.isEmpty { _ = try? changeLedger { _ in } } }

    /// Completes the folder for the next program.
    func close() {}

    /// The parts of the storage that belong to other CAs.
    var others: [CertificateStorage] {
        let all = (try? FileContents.names(in: "\(root)/ca")) ?? []
        return all.map { CertificateStorage(root: root, directory: "//\($0)") }.filter { $0.authority != authority }
    }

    private func json(_ item: StorageItem) -> JSONValue? {
        guard let bytes = read(item) else { return nil }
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

    func lock(_ name: String) throws(SystemError) -> FileLock? { try FileLock(lockPath(name)) }

    func lockAccount() throws(SystemError) -> FileLock? { try FileLock("\(folder)/account.lock") }

    // MARK: Names

    /// All names that have a certificate or a record.
    func names() -> Set<String> { namesOfFiles() }

    func namesOfFiles() -> Set<String> {
        let paths = ["certificates", "state"].flatMap { part in
            ((try? FileContents.names(in: "\(folder)/\(part)")) ?? []).map { "\(part)/\($0)" }
        }
        return Set(paths.compactMap { StorageItem(path: $0)?.name })
    }

    func stamp(_ name: String) -> FileStamp? { FileStamp(of: path(.certificate(name))) }

    func certificate(_ name: String) -> StoredCertificate? {
        guard var bytes = read(.certificate(name)) else { return nil }
        let certificate = StoredCertificate(file: &bytes)
        if certificate == nil { lost(path(.certificate(name))) }
        return certificate
    }

    func save(_ certificate: StoredCertificate, of name: String) throws(SystemError) {
        var bytes = certificate.file.withSpan { span in span.indices.map { span[$0] } }
        defer { SecretBytes.wipe(&bytes) }
        try write(.certificate(name), bytes)
    }

    func record(_ name: String) -> CertificateRecord? { json(.state(name)).map { CertificateRecord($0) } }

    func save(_ record: CertificateRecord, of name: String) throws(SystemError) { try write(.state(name), record.json.documentBytes) }

    func remove(_ name: String) {
        for file in [path(.certificate(name)), path(.state(name)), lockPath(name)] { FileContents.remove(file) }
    }

    // MARK: The account

    /// The URL is empty until the CA has registered the key.
    var account: (key: String, url: String)? { json(.account).map { ($0.text("key"), $0.text("url")) } }

    /// Also true for a damaged one.
    var hasAccount: Bool { FileStamp(of: path(.account)) != nil }

    var isRegistered: Bool { account?.url.isEmpty == false }

    func saveAccount(key: String, url: String) throws(SystemError) {
        if !hasAccount, names().contains(where: { stamp($0) != nil }) { lost(path(.account)) }
        try write(.account, JSONValue(fields: ["key": .string(key), "url": .string(url)]).documentBytes)
    }

    // MARK: The ledger

    private var ledgerPath: String { "\(folder)/orders" }

    func readLedger() { try? refreshLedger() }

    private func refreshLedger() throws(SystemError) {
        let stamp = FileStamp(of: ledgerPath)
        if stamp != nil, stamp != ledgerStamp {
            let text = try FileContents.readFile(ledgerPath, bytesMax: 16 << 20)
            (ledger, ledgerStamp) = (OrderLedger(text: text), stamp)
            if ledger.entries.count < text.split(separator: 0x0A).count { lost(ledgerPath) }
        }
        for (id, entry) in unwritten { ledger.entries[id] = entry }
    }

    /// Changes the ledger under its lock. Returns false if another node has the lock.
    @discardableResult
    func changeLedger(_ change: (inout OrderLedger) -> Void) throws(SystemError) -> Bool {
        guard let lock = try FileLock("\(ledgerPath).lock") else { return false }
        defer { withExtendedLifetime(lock) {} }
        // Two files written within one tick of the file system's clock can have the same stamp.
        ledgerStamp = nil
        try refreshLedger()
        var changed = ledger
        change(&changed)
        if changed != ledger || !unwritten.isEmpty { try FileContents.replace(ledgerPath, with: changed.text) }
        for attempt in Set(ledger.entries.keys).union(changed.entries.keys) where ledger.entries[attempt] != changed.entries[attempt] {
            ledgerChanged(attempt, changed.entries[attempt])
        }
        (ledger, ledgerStamp, unwritten) = (changed, FileStamp(of: ledgerPath), [:])
        return true
    }

    /// Records an attempt's end, now or with a later `catchUp`.
    func settle(_ attempt: String, _ entry: OrderLedger.Entry?, then change: (inout OrderLedger) -> Void = { _ in }) {
        enter(attempt, entry)
        ledgerChanged(attempt, entry)
        _ = try? changeLedger(change)
    }

    /// Changes an entry in memory. The file follows with the next write.
    func enter(_ attempt: String, _ entry: OrderLedger.Entry?) {
        unwritten.updateValue(entry, forKey: attempt)
        ledger.entries[attempt] = entry
    }

    /// Called for each entry that this node changes.
    func ledgerChanged(_ attempt: String, _ entry: OrderLedger.Entry?) {}
}
