// The agents that this node has seen. Does no I/O.
//
// An entry keeps its facts as JSON text, so that a report or a file is made by copying bytes. The supervisor also hands out connections,
// and must not pause for long.

import PikoBase
import PikoTelemetry

/// A tunnel at a worker.
struct TunnelPlace: Hashable {
    var worker: UInt32
    var tunnel: UInt64
}

/// One page of the inventory.
struct InventoryPage {
    struct Entry {
        var facts: [UInt8] = []
        /// When something last changed, in seconds since 1970.
        var seen: UInt64 = 0
        var isEnrolled = false
        /// The endpoint of each open tunnel, and the agent process that it belongs to, if known.
        var tunnels: [TunnelPlace: (endpoint: String, instance: String)] = [:]

        var instances: [String] { isEnrolled ? Set(tunnels.values.lazy.map(\.instance).filter { !$0.isEmpty }).sorted() : [] }
    }

    /// By TENANT/NAME or NAME.
    private(set) var entries: [String: Entry] = [:]
    private var bytes = 0
    var isChanged = false

    static let entriesMax = 8_192
    static let bytesMax = 6 << 20
    private static let endpointsMax = 40
    private static let header = Array("piko devices 1".utf8)

    init() {}

    /// Notes an open tunnel. Returns how many agents had to be dropped; the agent itself may be one.
    mutating func note(_ key: String, _ facts: JSONValue, at place: TunnelPlace, endpoint: String, now: UInt64) -> Int {
        let isEnrolled = facts["enrolled"] == .bool(true)
        let dropped = entries[key] == nil ? makeRoom(evictsEnrolled: isEnrolled) : 0
        if entries[key] == nil, isFull { return dropped + 1 }
        var entry = entries.removeValue(forKey: key) ?? Entry()
        entry.tunnels[place] = (endpoint, facts["instance"]?.string ?? "")
        let endpoints = Set(entry.tunnels.values.prefix(Self.endpointsMax).map(\.endpoint)).sorted()
        let news = facts.allMembers.filter { $0.name != "instance" } + [JSONMember("endpoints", JSONValue(strings: endpoints))]
        let text = (JSONValue(document: entry.facts) ?? .null).updating(news).documentBytes
        // Entries may still grow on a full page, but not without a bound.
        if bytes + text.count <= 2 * Self.bytesMax {
            bytes += text.count - entry.facts.count
            entry.facts = text
        }
        (entry.seen, entry.isEnrolled, isChanged) = (now, isEnrolled, true)
        entries[key] = entry
        return dropped
    }

    mutating func leave(_ key: String, at place: TunnelPlace, now: UInt64) {
        entries[key]?.tunnels[place] = nil
        entries[key]?.seen = now
        isChanged = true
    }

    /// Removes an offline entry. Returns whether there was one.
    mutating func forget(_ key: String) -> Bool {
        guard let entry = entries[key], entry.tunnels.isEmpty else { return false }
        bytes -= entry.facts.count
        entries[key] = nil
        isChanged = true
        return true
    }

    private var isFull: Bool { entries.count >= Self.entriesMax || bytes >= Self.bytesMax }

    /// Drops a batch of those that have been offline longest. Agents that are not enrolled go first, and never displace a device.
    private mutating func makeRoom(evictsEnrolled: Bool) -> Int {
        guard isFull else { return 0 }
        var offline = entries.filter { $0.value.tunnels.isEmpty && !$0.value.isEnrolled }
        if offline.isEmpty, evictsEnrolled { offline = entries.filter { $0.value.tunnels.isEmpty } }
        return offline.sorted { $0.value.seen < $1.value.seen }.prefix(128).count { forget($0.key) }
    }

    /// Appends the entries as JSON objects, each followed by a comma.
    func appendReport(to text: inout [UInt8]) {
        for entry in entries.values {
            text += entry.facts.dropLast()
            text += ",\"last_seen\":\(entry.seen),\"online\":".utf8
            text += entry.tunnels.isEmpty ? "false".utf8 : "true,\"instances\":\(JSONValue(strings: entry.instances).documentText)".utf8
            text += "},".utf8
        }
    }

    // MARK: The stored form: a header, then a line for each entry with checksum, key, kind, time and facts between tabs

    func stored(now: UInt64) -> [UInt8] {
        var text = Self.header + [UInt8(ascii: "\n")]
        for (key, entry) in entries {
            let line =
                Array("\(key)\t\(entry.isEnrolled ? "device" : "agent")\t\(entry.tunnels.isEmpty ? entry.seen : now)\t".utf8) + entry.facts
            text += "\(InventoryPages.checksum(line[...]))\t".utf8
            text += line
            text.append(UInt8(ascii: "\n"))
        }
        return text
    }

    /// Reads a file, and counts the lines that are damaged.
    init(stored text: [UInt8], damaged: inout Int) {
        for line in text.split(separator: UInt8(ascii: "\n")) where !line.elementsEqual(Self.header) && !isFull {
            let parts = line.split(separator: UInt8(ascii: "\t"), maxSplits: 4)
            func word(_ index: Int) -> String { String(decoding: parts[index], as: UTF8.self) }
            guard parts.count == 5, UInt64(word(0)) == InventoryPages.checksum(line[parts[1].startIndex...]), let seen = UInt64(word(3))
            else {
                damaged += 1
                continue
            }
            entries[word(1)] = Entry(facts: Array(parts[4]), seen: seen, isEnrolled: word(2) == "device")
            bytes += parts[4].count
        }
    }
}
