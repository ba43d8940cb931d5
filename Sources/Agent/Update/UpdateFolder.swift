// The folder `update` in a device's state folder. A power cut after any write leaves the former program or the new one.
//
//     kept                  the signature and the text of the update that has last passed its trial
//     DIGEST/part           a download that is not complete
//     DIGEST/piko-agent     a program

internal import Glibc
internal import PikoCrypto
internal import PikoFleet
internal import PikoReactor
internal import PikoText

/// Reads and writes it. Checking a program and syncing take seconds on a card, so `Updater` calls those on a thread.
struct UpdateFolder: Sendable {
    private let path: String
    private let state: String

    private static let program = "piko-agent"
    private static let part = "part"
    private static let pieceBytes = 65_536
    /// What a download leaves free, for the device's identity and listeners.
    private static let reserveBytes: UInt64 = 1 << 20

    init(state: String) {
        self.state = state
        path = "\(state)/update"
    }

    func programPath(_ digest: String) -> String { "\(path)/\(digest)/\(Self.program)" }

    // MARK: Reading

    var hasKept: Bool { !FileAccess.isMissing(keptPath) }

    func readKept() throws(SystemError) -> SignedUpdate? {
        let damaged = SignedUpdate(text: "", signature: [])
        do {
            return SignedUpdate(stored: try FileContents.readFile(keptPath, bytesMax: 2 * UpdateText.bytesMax)) ?? damaged
        } catch {
            if error.isMissingFile { return nil }
            guard error.code == EFBIG else { throw error }
            return damaged
        }
    }

    var programs: [String] { digests.filter { FileStamp(of: programPath($0)) != nil } }

    func checkProgram(_ digest: String) throws(UpdateFailure) {
        guard has(digest, file: Self.program) else { throw UpdateFailure("\(programPath(digest)) is damaged; run piko fleet update again") }
    }

    private var keptPath: String { "\(path)/kept" }

    private var digests: [String] { ((try? FileContents.names(in: path)) ?? []).filter { Hex.decode($0.utf8)?.count == 32 } }

    private func open(_ digest: String, file: String) -> ConfinedFolder.Entry? {
        try? ConfinedFolder.open([file], in: "\(path)/\(digest)").entry
    }

    private func has(_ digest: String, file: String) -> Bool {
        guard let entry = open(digest, file: file), entry.facts.size <= UpdateText.programBytesMax else { return false }
        var offsets = stride(from: 0, to: entry.facts.size, by: Self.pieceBytes).makeIterator()
        return SHA256.hash(pieces: { offsets.next().map { entry.read(at: $0, count: Self.pieceBytes) } }).map { Hex.encode($0) } == digest
    }

    // MARK: A download

    /// Deletes all other programs. Returns true if this one is already there.
    func prepare(_ digest: String, sparing kept: String?) throws(UpdateFailure) -> Bool {
        try Self.writing { () throws(SystemError) in
            _ = try FolderSpace(of: state)
            try FileContents.checkPermitsPrograms(in: state)
            try deletePrograms(sparing: [digest, kept ?? digest])
        }
        if has(digest, file: Self.program) { return true }
        // The kept program stays until a good copy replaces it, because a card may fail only one read.
        if digest != kept { FileContents.remove(programPath(digest)) }
        return false
    }

    /// Opens the part, and creates it if there is none. Also returns its size.
    func openPart(_ digest: String) throws(UpdateFailure) -> (file: WritableFile, size: Int) {
        try checkRoom(for: 0)
        return try Self.writing { () throws(SystemError) in
            try FileContents.makePrivateDirectory(path)
            try FileContents.makePrivateDirectory("\(path)/\(digest)")
            let size = open(digest, file: Self.part)?.facts.size
            if size == nil { try FileContents.replace(partPath(digest), with: [], isDurable: false) }
            return (try WritableFile(partPath(digest)), Int(clamping: size ?? 0))
        }
    }

    func checkRoom(for bytes: Int) throws(UpdateFailure) {
        let free = try Self.writing { () throws(SystemError) in try FolderSpace(of: state).freeBytes }
        let needed = UInt64(bytes) + Self.reserveBytes
        guard free < needed else { return }
        throw UpdateFailure("the disk of \(state) is too full: it has \(free >> 10) KiB free, and needs \(needed >> 10) KiB", isOwn: true)
    }

    /// Makes the part a program. Returns false, and deletes the part, if it has another digest.
    func install(_ digest: String) throws(UpdateFailure) -> Bool {
        guard has(digest, file: Self.part) else {
            FileContents.remove(partPath(digest))
            return false
        }
        try Self.writing { () throws(SystemError) in
            try FileContents.installProgram(partPath(digest), as: programPath(digest))
            try FileContents.syncFolder(of: "\(path)/\(digest)")
        }
        return true
    }

    private func partPath(_ digest: String) -> String { "\(path)/\(digest)/\(Self.part)" }

    // MARK: Keeping and reverting

    func keep(_ update: SignedUpdate, digest: String) throws(UpdateFailure) {
        guard programs.contains(digest) else { throw UpdateFailure("another order has deleted the program; run piko fleet update again") }
        try Self.writing { () throws(SystemError) in try FileContents.replace(keptPath, with: update.stored) }
        // The next order deletes what is left.
        try? deletePrograms(sparing: [digest])
    }

    /// `kept` stays, for its serial.
    func revert() throws(UpdateFailure) { try Self.writing { () throws(SystemError) in try deletePrograms(sparing: []) } }

    private func deletePrograms(sparing spared: [String]) throws(SystemError) {
        for digest in digests where !spared.contains(digest) {
            try FileContents.removeDurably(programPath(digest))
            FileContents.remove(partPath(digest))
            FileContents.removeDirectory("\(path)/\(digest)")
        }
    }

    static func writing<Value>(_ body: () throws(SystemError) -> Value) throws(UpdateFailure) -> Value {
        do {
            return try body()
        } catch {
            throw UpdateFailure("cannot use the state folder for programs: \(error)", isOwn: true)
        }
    }
}
