// The files in `acme.storage`, which the nodes of a cluster share. docs/dev/certificates.md describes them.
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

/// Reads and writes one storage folder for one CA.
final class CertificateStorage {
    let root: String
    let directory: String
    /// As it was last read or written.
    private(set) var ledger = OrderLedger()
    private(set) var isPrepared = false
    /// Gets the path of a file that is damaged, or that is missing and gets other contents.
    var lost: (String) -> Void = { _ in }
    /// The CA's own folder. Nodes that differ in `acme.directory` must not replace each other's certificates.
    private let authority: String
    private var ledgerStamp: FileStamp?
    /// Changes that wait for the ledger's lock. Nil removes an entry.
    private var unwritten: [String: OrderLedger.Entry?] = [:]

    private static let fileBytesMax = 131_072

    init(root: String, directory: String) {
        self.root = root
        self.directory = directory
        let plain = directory.drop { $0 != "/" }.dropFirst(2).prefix(200).map { $0.isLetter || $0.isNumber || $0 == "." ? $0 : "-" }
        authority = "\(root)/ca/\(String(plain))"
    }

    var notesFolder: String { "\(root)/notes" }

    /// Creates the folders that are missing. Throws if others can write to one: they could plant links and challenges.
    func prepare() throws(SystemError) {
        try makeParents(of: root)
        let own = ["certificates", "state", "locks"].map { "\(authority)/\($0)" }
        for folder in [ProgramEnvironment.realPath(root) ?? root, notesFolder, "\(root)/ca", authority] + own {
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

    private func path(_ folder: String, _ name: String, _ suffix: String) -> String {
        "\(authority)/\(folder)/\(name.hasPrefix("*") ? "_" + name.dropFirst() : name)\(suffix)"
    }

    /// The parts of the storage that belong to other CAs.
    var others: [CertificateStorage] {
        let all = (try? FileContents.names(in: "\(root)/ca")) ?? []
        return all.map { CertificateStorage(root: root, directory: "//\($0)") }.filter { $0.authority != authority }
    }

    private func json(_ path: String) -> JSONValue? {
        guard let bytes = try? FileContents.readFile(path, bytesMax: Self.fileBytesMax) else { return nil }
        let json = try? JSONValue.parse(bytes.span)
        if json == nil { lost(path) }
        return json
    }

    // MARK: Names

    /// All names that have a certificate or a record.
    func names() -> Set<String> {
        var found: Set<String> = []
        for (folder, suffix) in [("certificates", ".pem"), ("state", ".json")] {
            for file in (try? FileContents.names(in: "\(authority)/\(folder)")) ?? [] where file.hasSuffix(suffix) {
                let name = file.dropLast(suffix.count)
                found.insert(name.hasPrefix("_") ? "*" + name.dropFirst() : String(name))
            }
        }
        return found
    }

    func lock(_ name: String) throws(SystemError) -> FileLock? { try FileLock(path("locks", name, "")) }

    func stamp(_ name: String) -> FileStamp? { FileStamp(of: path("certificates", name, ".pem")) }

    func certificate(_ name: String) -> StoredCertificate? {
        let path = path("certificates", name, ".pem")
        guard var bytes = try? FileContents.readFile(path, bytesMax: Self.fileBytesMax) else { return nil }
        let certificate = StoredCertificate(file: &bytes)
        if certificate == nil { lost(path) }
        return certificate
    }

    func save(_ certificate: StoredCertificate, of name: String) throws(SystemError) {
        var bytes = certificate.file.withSpan { span in span.indices.map { span[$0] } }
        defer { SecretBytes.wipe(&bytes) }
        try FileContents.replace(path("certificates", name, ".pem"), with: bytes)
    }

    func record(_ name: String) -> CertificateRecord? { json(path("state", name, ".json")).map { CertificateRecord($0) } }

    func save(_ record: CertificateRecord, of name: String) throws(SystemError) {
        try FileContents.replace(path("state", name, ".json"), with: record.json.documentBytes)
    }

    func remove(_ name: String) {
        for (folder, suffix) in [("certificates", ".pem"), ("state", ".json"), ("locks", "")] {
            FileContents.remove(path(folder, name, suffix))
        }
    }

    // MARK: The account

    /// The URL is empty until the CA has registered the key.
    var account: (key: String, url: String)? { json("\(authority)/account.json").map { ($0.text("key"), $0.text("url")) } }

    var hasAccountFile: Bool { FileStamp(of: "\(authority)/account.json") != nil }

    func lockAccount() throws(SystemError) -> FileLock? { try FileLock("\(authority)/account.lock") }

    func saveAccount(key: String, url: String) throws(SystemError) {
        if !hasAccountFile, names().contains(where: { stamp($0) != nil }) { lost("\(authority)/account.json") }
        let account = JSONValue(fields: ["key": .string(key), "url": .string(url)])
        try FileContents.replace("\(authority)/account.json", with: account.documentBytes)
    }

    // MARK: The ledger

    private var ledgerPath: String { "\(authority)/orders" }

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
        (ledger, ledgerStamp, unwritten) = (changed, FileStamp(of: ledgerPath), [:])
        return true
    }

    /// Records an attempt's end, now or with a later `flushLedger`.
    func settle(_ attempt: String, _ entry: OrderLedger.Entry?, then change: (inout OrderLedger) -> Void = { _ in }) {
        unwritten.updateValue(entry, forKey: attempt)
        ledger.entries[attempt] = entry
        _ = try? changeLedger(change)
    }

    func flushLedger() { if !unwritten.isEmpty { _ = try? changeLedger { _ in } } }
}
