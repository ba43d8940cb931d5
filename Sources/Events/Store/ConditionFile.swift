// Keeps the conditions, and the times in which this node ran, through restarts and upgrades. Each is a checked line of JSON.

import PikoHelperJobs
import PikoJSON
import PikoReactor

/// What the file holds.
struct ConditionFile: StoreSnapshot {
    var tables: [Condition.Topic: ConditionTable.Table]
    var watched: WatchedTime

    static func path(in folder: String) -> String { folder + "/conditions1" }

    func write(in folder: String) throws(SystemError) {
        var bytes = CheckedLine.seal(JSONValue(fields: ["watched": watched.json]).documentBytes)
        bytes.reserveCapacity(tables.values.reduce(bytes.count) { $0 + $1.count * 200 })
        for table in tables.values {
            for (key, condition) in table { bytes += CheckedLine.seal(condition.json(key).documentBytes) }
        }
        try FileContents.replace(Self.path(in: folder), with: bytes, followsLink: false)
    }

    /// Takes what it can read. Returns false if the file is damaged.
    static func read(in folder: String, into conditions: ConditionTable, _ watched: inout WatchedTime) -> Bool {
        guard FileStamp(of: path(in: folder)) != nil else { return true }
        guard let bytes = try? FileContents.readFile(path(in: folder), bytesMax: 32 << 20) else {
            FileContents.keepDamaged(path(in: folder))
            return false
        }
        var isWhole = !bytes.isEmpty
        for line in CheckedLine.ranges(in: bytes) {
            guard let body = CheckedLine.body(of: line, in: bytes), let json = try? JSONValue.parse(bytes.span.extracting(body)) else {
                isWhole = false
                continue
            }
            if let periods = json["watched"] { watched.add(periods) }
            if let (key, condition) = Condition.read(json) { conditions.merge(key, condition) }
        }
        return isWhole
    }
}
