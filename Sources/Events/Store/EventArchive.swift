// The files of events: `log1-NUMBER`, of which the last one grows. It waits for the disk, so only `EventStore`'s thread uses it.

import PikoDocuments
import PikoHelperJobs
import PikoNodeState
import PikoReactor

/// Reads one file at a time, and remembers only each file's size and range of IDs.
struct EventArchive: Sendable {
    private struct Segment: Sendable {
        var size = 0
        var ids: ClosedRange<String>?
        var stamp: FileStamp?

        mutating func add(_ events: EventLines) {
            size += events.bytes.count
            for line in events.lines {
                let id = events.text(line.id)
                ids = min(id, ids?.lowerBound ?? id)...max(id, ids?.upperBound ?? id)
            }
        }
    }

    let folder: String
    private let bytesMax: Int
    private var segments: [UInt32: Segment] = [:]
    private(set) var damage: (file: String, time: UnixTime)?
    /// The group that lost most when the archive was last full.
    private(set) var overflow: (share: String, time: UnixTime)?
    private(set) var droppedBytes = 0

    static let keptTime = Duration.days(30)
    private static let prefix = NodeFiles.logPrefix

    /// The default leaves room for the file of conditions within 64 MiB.
    init(folder: String, bytesMax: Int = 56 << 20) {
        self.folder = folder
        self.bytesMax = bytesMax
    }

    var size: Int { segments.values.reduce(0) { $0 + $1.size } }
    private var segmentBytes: Int { bytesMax / 256 }

    private func path(_ number: UInt32) -> String { "\(folder)/\(Self.prefix)\(number)" }

    private func read(_ number: UInt32) throws(SystemError) -> EventLines {
        EventLines(bytes: try FileContents.readFile(path(number), bytesMax: NodeFiles.logBytesMax))
    }

    private mutating func replace(_ number: UInt32, with events: EventLines) throws(SystemError) {
        if events.bytes.isEmpty {
            FileContents.remove(path(number))
            segments[number] = nil
        } else {
            try FileContents.replace(path(number), with: events.bytes, followsLink: false)
            note(number, events)
        }
    }

    private mutating func note(_ number: UInt32, _ events: EventLines) {
        var segment = Segment(stamp: FileStamp(of: path(number)))
        segment.add(events)
        segments[number] = segment
    }

    /// Checks the files that are new or changed, and removes damaged and expired lines.
    mutating func refresh(at now: UnixTime) {
        let names = ((try? FileContents.names(in: folder)) ?? []).filter { $0.hasPrefix(Self.prefix) }
        let numbers = Set(names.compactMap { UInt32($0.dropFirst(Self.prefix.count)) })
        segments = segments.filter { numbers.contains($0.key) }
        let firstKept = EventDocument.firstID(at: now - Self.keptTime)
        // The extra hour spares the oldest file a rewrite for each line.
        let overdue = EventDocument.firstID(at: now - (Self.keptTime + .hours(1)))
        for number in numbers {
            if let known = segments[number], known.stamp == FileStamp(of: path(number)), known.ids?.lowerBound ?? overdue >= overdue {
                continue
            }
            guard let events = try? read(number) else {
                damage = (path(number), now)
                segments[number] = Segment()
                continue
            }
            var isDamaged = false
            let kept = events.filter { line in
                if events.isWhole(line) { return events.text(line.id) >= firstKept }
                isDamaged = true
                return false
            }
            if isDamaged { damage = (path(number), now) }
            note(number, kept)
            if kept.bytes.count < events.bytes.count { try? replace(number, with: kept) }
        }
    }

    mutating func append(_ events: EventLines, at now: UnixTime) throws(SystemError) {
        if events.bytes.isEmpty { return }
        try createFolder()
        if size + events.bytes.count > bytesMax { try makeRoom(at: now) }
        let last = segments.keys.max() ?? 0
        guard var segment = segments[last], segment.size < segmentBytes, let file = try? WritableFile(path(last)),
            file.isInPlace(size: segment.size)
        else { return try replace(last &+ 1, with: events) }
        do throws(SystemError) {
            try file.write(events.bytes, at: segment.size)
            try file.sync()
        } catch {
            try? file.truncate(to: segment.size)
            throw error
        }
        segment.add(events)
        segment.stamp = FileStamp(of: path(last))
        segments[last] = segment
    }

    /// Kubernetes opens a volume's folders to the pod's group, so an existing one is taken as it is.
    func createFolder() throws(SystemError) {
        if !FileContents.isDirectory(folder) { try FileContents.makePrivateDirectory(folder) }
    }

    /// Frees an eighth, and joins the files that become small. A crash in between leaves events twice, which a search ignores.
    private mutating func makeRoom(at now: UnixTime) throws(SystemError) {
        let numbers = segments.filter { $0.value.size > 0 }.keys.sorted()
        var sizes: [String: Int] = [:]
        for number in numbers { try read(number).addSizes(to: &sizes) }
        var cuts = EventCuts(sizes: sizes, room: bytesMax / 8 * 7)
        if let group = cuts.largestGroup { overflow = (group, now) }

        var previous: UInt32?
        for number in numbers where !cuts.isDone {
            let events = try read(number)
            let kept = events.dropping(&cuts)
            droppedBytes += events.bytes.count - kept.bytes.count
            if let previous, let size = segments[previous]?.size, size + kept.bytes.count <= segmentBytes {
                if !kept.bytes.isEmpty { try replace(previous, with: EventLines(bytes: try read(previous).bytes + kept.bytes)) }
                try replace(number, with: EventLines())
                continue
            }
            if kept.bytes.count < events.bytes.count { try replace(number, with: kept) }
            previous = number
        }
    }

    /// Several searches share one pass over the files.
    func run(_ searches: inout [EventSearch]) {
        let isOldestFirst = searches.allSatisfy(\.isOldestFirst)
        for (number, segment) in segments.sorted(by: { isOldestFirst ? $0.key < $1.key : $0.key > $1.key }) {
            guard let ids = segment.ids else { continue }
            let wanting = searches.indices.filter { searches[$0].needs(ids) }
            guard !wanting.isEmpty, let events = try? read(number) else { continue }
            for index in wanting { searches[index].scan(events) }
        }
    }
}
