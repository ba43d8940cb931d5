// The file calls of `OwnerFileWatch`. They run on a thread.

import PikoFeatureSeam
import PikoOwners
import PikoReactor
import PikoServerSettings

/// Reads the invites and the list of revoked tokens, and writes that list.
struct OwnerFileJobs: Sendable, Equatable {
    struct Stamps: Sendable, Equatable {
        var invites: FileStamp?
        var list: FileStamp?
    }

    /// One file of `invites/`.
    struct Invites: Sendable {
        /// Nil if it can't be read.
        let ids: [String]?
        let modified: UInt64
    }

    struct Reading: Sendable {
        var stamps: Stamps
        /// By name. Nil if the folder has not changed, or can't be listed.
        var invites: [String: Invites]?
        /// Nil if the server has no list.
        var list: FileCopy?
    }

    let folder: String
    let listPath: String
    let hasDomain: Bool

    init(_ config: ServerConfig) {
        folder = config.stateFolder
        listPath = config.server.revokedTokensFile
        hasDomain = !config.server.domain.isEmpty
    }

    private var files: OwnerFiles { OwnerFiles(folder: folder) }
    var invitesFolder: String { DomainFiles(folder: folder).invites }

    /// Nil if the files still have the `known` stamps, unless `isForced`.
    func read(after known: Stamps, isForced: Bool, _ progress: DiskQueue.Progress) -> Reading? {
        var reading = Reading(stamps: Stamps(invites: hasDomain ? FileStamp(of: invitesFolder) : nil))
        if hasDomain, reading.stamps.invites != known.invites {
            reading.invites = readInvites()
            if reading.invites == nil { reading.stamps.invites = known.invites }
        }
        progress.reach(listPath)
        reading.stamps.list = FileStamp(of: listPath)
        guard isForced || reading.stamps != known else { return nil }
        if !listPath.isEmpty { reading.list = FileCopy(reading: listPath, bytesMax: RevocationFile.bytesMax) }
        return reading
    }

    private func readInvites() -> [String: Invites]? {
        var found: [String: Invites] = [:]
        do throws(SystemError) {
            for name in try FileContents.names(in: invitesFolder) where User.isValid(name: name) {
                let modified = FileStamp(of: files.invitesPath(of: name))?.modified ?? 0
                found[name] = Invites(ids: try? files.invites(of: name).ids, modified: modified)
            }
        } catch {
            if !error.isMissingFile { return nil }
        }
        return found
    }

    func makeInvitesFolder() {
        locking { _ = try? FileAccess.makeFolders(invitesFolder) }
    }

    /// Returns the new list. Nil if that has failed, or if someone else has written the file too.
    func append(_ lines: [UInt8], to stamp: FileStamp?) -> FileCopy? {
        guard let bytes = locking({ OwnerFiles.appendRevocations(lines, to: listPath, stamp: stamp) }) else { return nil }
        let file = FileCopy(reading: listPath, bytesMax: bytes.count)
        return (try? file.contents()) == bytes ? file : nil
    }

    /// Fails with ESTALE unless the list still has that stamp.
    func replaceList(_ stamp: FileStamp?, with bytes: [UInt8]) -> SystemError? {
        locking {
            SystemError.catching { () throws(SystemError) in
                try FileContents.replace(listPath, with: bytes, if: { FileStamp(of: listPath) == stamp })
            }
        }
    }

    private func locking<Value>(_ body: () -> Value) -> Value { hasDomain ? files.locking(body) : body() }
}
