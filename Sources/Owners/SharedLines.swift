// Turns the lines of a node's list of revoked tokens into records, so that they apply at all nodes while they are listed. Pure.

import PikoJSON
public import PikoRecords
public import PikoServerSettings

/// The lines that this node has shared, so that it notices which were removed.
public struct SharedLines: Equatable {
    /// Further lines apply only at the node that lists them.
    public static let linesMax = 10_000
    /// Beyond this many lines in all nodes' files, a line that is shared already gets no further record.
    private static let listingsMax = 30_000
    /// Stored records may have this ID for a line whose list is not known.
    private static let unknownFile: UInt64 = 0

    /// The ID of this node's list. The node's own ID may change with each start.
    private let file: UInt64
    private var lines: Set<Revocation> = []

    public init(file: UInt64) { self.file = file }

    public init?(stored bytes: [UInt8]) {
        guard let json = try? JSONValue.parse(bytes.span, bytesMax: bytes.count), let file = UInt64(json.text("file"), radix: 16)
        else { return nil }
        self.file = file
        lines = Set((json["lines"]?.allStrings ?? []).compactMap(Revocation.init(recordName:)))
    }

    public var stored: [UInt8] {
        let names = lines.map(\.recordName).sorted()
        return JSONValue(fields: ["file": .string(String(file, radix: 16)), "lines": JSONValue(strings: names)]).documentBytes
    }

    /// The changes that bring the records in step with the list.
    public mutating func share(_ list: [Revocation], _ index: UserIndex) -> [RecordChange] {
        let shared = Set(list.filter { $0.fitsRecord && !index.revoked.contains($0) }.suffix(Self.linesMax))
        let hasRoom = index.listed.values.reduce(0) { $0 + $1.count } < Self.listingsMax
        var changes: [RecordChange] = []
        for entry in shared where index.listed[entry]?.contains(file) != true {
            if hasRoom || !index.isRevoked(entry) { changes.append(OwnerRecords.list(entry, in: file, isListed: true)) }
        }
        let removed = lines.subtracting(list)
        for entry in removed {
            let lists = (index.listed[entry] ?? []).filter { $0 == file || $0 == Self.unknownFile }
            changes += lists.map { OwnerRecords.list(entry, in: $0, isListed: false) }
        }
        lines = shared
        return changes
    }

    /// Takes a line back for every node that has shared it. Empty if none has.
    public static func withdrawal(of entry: Revocation, _ index: UserIndex) -> [RecordChange] {
        (index.listed[entry] ?? []).map { OwnerRecords.list(entry, in: $0, isListed: false) }
    }
}
