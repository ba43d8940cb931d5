// The files about owners in a state folder, for the server and for the commands that run without one.

import PikoBase
import PikoGossip
public import PikoReactor
import PikoRecords
import PikoServerSettings

/// Reads them.
public struct OwnerFiles {
    private let files: DomainFiles

    /// `folder`: empty if the server has none.
    public init(folder: String) { files = DomainFiles(folder: folder) }

    private func read(_ name: String, bytesMax: Int) -> [UInt8]? {
        files.folder.isEmpty ? nil : try? FileContents.readFile("\(files.folder)/\(name)", bytesMax: bytesMax)
    }

    public var owners: StoredOwners {
        let file = read(RecordFile.name, bytesMax: RecordFile.bytesMax).flatMap { try? RecordFile(reading: $0, kinds: StoredOwners.kinds) }
        let claims = read(ClaimFile.name, bytesMax: 64 << 20).flatMap(ClaimFile.parse)?.claims ?? []
        let now = SystemClock.unixNanoseconds / 1_000_000_000
        return StoredOwners(file?.map ?? RecordMap(), claims: claims, now: now)
    }

    /// Changes when `owners` may.
    public var stamps: [FileStamp?] { [RecordFile.name, ClaimFile.name].map { FileStamp(of: "\(files.folder)/\($0)") } }
}
