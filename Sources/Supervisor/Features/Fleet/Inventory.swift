// The agents that this node has seen. Does no I/O.
//
// An entry keeps its facts as JSON text, so that a report or a file is made by copying bytes. The supervisor also hands out connections,
// and must not pause for long.

import PikoBase
import PikoFeatureSeam
import PikoJSON
import PikoTelemetry
import PikoText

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
        /// The ID of the token that it enrolled with. Nil for an agent that is not enrolled.
        var enrolment: String?
        /// The ID of the last order that it has reported.
        var order: String?
        /// The endpoint of each open tunnel, and the agent process that it belongs to, if known.
        private(set) var tunnels: [TunnelPlace: (endpoint: String, instance: String)] = [:]
        /// The number of tunnels of each process.
        private(set) var instances: [String: Int] = [:]
        /// Whether `facts` may name a closed tunnel's endpoint. They keep it, so that an offline agent shows what it last served.
        private(set) var hasLostTunnel = false
        /// The process whose report is in `facts`.
        fileprivate var reporter = ""
        /// What another process had reported before. Around a handover, the reports of both arrive in any order.
        fileprivate var replaced: (reporter: String, facts: [UInt8], order: String?)?

        var isEnrolled: Bool { enrolment != nil }

        var openEndpoints: JSONMember {
            JSONMember("endpoints", JSONValue(strings: Set(tunnels.values.prefix(InventoryPage.endpointsMax).map(\.endpoint)).sorted()))
        }

        var currentFacts: [UInt8] {
            guard hasLostTunnel, !tunnels.isEmpty else { return facts }
            return JSONValue(document: facts)?.updating([openEndpoints]).documentBytes ?? facts
        }

        mutating func set(_ place: TunnelPlace, to tunnel: (endpoint: String, instance: String)?) {
            if let old = tunnels[place]?.instance, let count = instances[old] { instances[old] = count > 1 ? count - 1 : nil }
            tunnels[place] = tunnel
            hasLostTunnel = tunnel == nil
            if let instance = tunnel?.instance, !instance.isEmpty, isEnrolled { instances[instance, default: 0] += 1 }
        }
    }

    typealias Check = (_ key: String, Entry) -> Bool

    /// A number of entries and the size of their facts.
    struct Size {
        var entries = 0
        var bytes = 0
    }

    /// By TENANT/NAME or NAME.
    private(set) var entries: [String: Entry] = [:]
    /// Devices and other agents have separate limits, so that neither kind can displace the other.
    private var sizes = [true: Size(), false: Size()]
    var isChanged = false

    static let limits = [true: Size(entries: 8_192, bytes: 6 << 20), false: Size(entries: 2_048, bytes: 1 << 20)]
    private static let endpointsMax = 40

    init() {}

    var bytes: Int { sizes.values.reduce(0) { $0 + $1.bytes } }

    /// Notes an open tunnel. Returns how many entries had to be dropped; this update may be one of them.
    mutating func note(_ key: String, _ facts: JSONValue, at place: TunnelPlace, endpoint: String, now: UInt64) -> Int {
        var entry = remove(key) ?? Entry()
        entry.enrolment = facts["enrolled"] == .bool(true) ? VisibleText.escaping(facts["jti"]?.string ?? "") : nil
        entry.set(place, to: (endpoint, facts["instance"]?.string ?? ""))
        entry.seen = now
        if let instance = facts["instance"]?.string, instance != entry.reporter {
            entry.replaced = entry.instances[entry.reporter] == nil ? nil : (entry.reporter, entry.facts, entry.order)
            entry.reporter = instance
        }
        if let order = facts["order"] { entry.order = order["id"]?.string }
        let news = facts.allMembers.filter { $0.name != "instance" } + [entry.openEndpoints]
        let before = entry.facts
        var known = JSONValue(document: before)?.allMembers ?? []
        // A device's report has these facts only while they hold.
        if facts["instance"] != nil { known.removeAll { $0.name == "unsaved" || $0.name == "update" } }
        entry.facts = JSONValue.object(known).updating(news).documentBytes
        var dropped = fits(entry) ? 0 : makeRoom(for: entry, key)
        if !fits(entry) {
            entry.facts = before
            dropped += 1
        }
        if !entry.facts.isEmpty { insert(entry, key) }
        isChanged = true
        return dropped
    }

    mutating func leave(_ key: String, at place: TunnelPlace, now: UInt64) {
        entries[key]?.set(place, to: nil)
        entries[key]?.seen = now
        isChanged = true
        guard let replaced = entries[key]?.replaced, var entry = remove(key) else { return }
        let isRunning = entry.instances[replaced.reporter] != nil
        let takesOver = isRunning && entry.instances[entry.reporter] == nil
        if takesOver { (entry.reporter, entry.facts, entry.order) = replaced }
        if takesOver || !isRunning { entry.replaced = nil }
        insert(entry, key)
    }

    /// Adds an offline device that has no entry. Returns false if there is no room.
    mutating func adopt(_ key: String, _ facts: JSONValue, seen: UInt64) -> Bool {
        var entry = Entry()
        entry.facts = facts.documentBytes
        entry.seen = seen
        entry.enrolment = VisibleText.escaping(facts.text("jti"))
        guard entries[key] == nil, facts["name"] != nil, fits(entry) else { return false }
        insert(entry, key)
        isChanged = true
        return true
    }

    /// Removes an offline entry. Returns whether there was one.
    mutating func forget(_ key: String) -> Bool {
        guard entries[key]?.tunnels.isEmpty == true else { return false }
        isChanged = true
        return remove(key) != nil
    }

    private mutating func insert(_ entry: Entry, _ key: String) {
        entries[key] = entry
        sizes[entry.isEnrolled]?.entries += 1
        sizes[entry.isEnrolled]?.bytes += entry.facts.count
    }

    private mutating func remove(_ key: String) -> Entry? {
        guard let entry = entries.removeValue(forKey: key) else { return nil }
        sizes[entry.isEnrolled]?.entries -= 1
        sizes[entry.isEnrolled]?.bytes -= entry.facts.count
        return entry
    }

    private func fits(_ entry: Entry) -> Bool {
        guard let size = sizes[entry.isEnrolled], let limit = Self.limits[entry.isEnrolled] else { return false }
        return size.entries < limit.entries && size.bytes + entry.facts.count <= limit.bytes
    }

    /// Drops a batch from the tenant and enrolment token that take the most room, longest offline first. Their online entries give way
    /// only to somebody else's.
    private mutating func makeRoom(for newcomer: Entry, _ key: String) -> Int {
        func owner(_ key: String, _ entry: Entry) -> String {
            "\(key[..<(key.firstIndex(of: "/") ?? key.startIndex)])/\(entry.enrolment ?? "")"
        }
        let owners = Dictionary(grouping: entries.lazy.filter { $0.value.isEnrolled == newcomer.isEnrolled }) { owner($0.key, $0.value) }
        let weights = owners.mapValues { $0.reduce(0) { $0 + max($1.value.facts.count, 512) } }
        guard let largest = weights.max(by: { $0.value < $1.value })?.key, let all = owners[largest] else { return 0 }
        var candidates = all.filter(\.value.tunnels.isEmpty)
        if candidates.isEmpty, largest != owner(key, newcomer) { candidates = all }
        return candidates.sorted { $0.value.seen < $1.value.seen }.prefix(128).count { remove($0.key) != nil }
    }

    /// Appends the entries as JSON objects, each followed by a comma. `order`: only those that have reported this order.
    func appendReport(
        to text: inout [UInt8], order: String? = nil, revoked: Check = { _, _ in false }, alias: (String) -> String? = { _ in nil }
    ) {
        for (key, entry) in entries where order == nil || entry.order == order {
            text += entry.currentFacts
            text.removeLast()
            if let alias = alias(key) { text += ",\"alias\":".utf8 + JSONValue.string(alias).documentBytes }
            text += ",\"last_seen\":\(entry.seen),\"online\":".utf8
            if entry.tunnels.isEmpty {
                text += "false".utf8
                if revoked(key, entry) { text += ",\"revoked\":true".utf8 }
            } else {
                text += "true,\"instances\":".utf8
                text += JSONValue(strings: Array(entry.instances.keys.prefix(4))).documentBytes
            }
            text += "},".utf8
        }
    }

    // MARK: The stored form: a header, then a line for each entry with checksum, key, kind, time and facts between tabs

    /// The lines behind the header.
    func stored(now: UInt64) -> [UInt8] {
        var text: [UInt8] = []
        for (key, entry) in entries {
            let kind = entry.enrolment.map { "device " + $0 } ?? "agent"
            let line = Array("\(key)\t\(kind)\t\(entry.tunnels.isEmpty ? entry.seen : now)\t".utf8) + entry.facts
            text += "\(FNV.hash64(line))\t".utf8
            text += line
            text.append(UInt8(ascii: "\n"))
        }
        return text
    }

    /// Adds a file's entries, except those that it has already. Returns the number of lines that are damaged or find no room.
    mutating func merge(stored text: [UInt8]) -> Int {
        var damaged = text.starts(with: StateFormat.devicesHeader.utf8) ? 0 : 1
        for line in text.split(separator: UInt8(ascii: "\n")).dropFirst() {
            let parts = line.split(separator: UInt8(ascii: "\t"), maxSplits: 4)
            func word(_ index: Int) -> String { String(decoding: parts[index], as: UTF8.self) }
            guard parts.count == 5, UInt64(word(0)) == FNV.hash64(line[parts[1].startIndex...]), let seen = UInt64(word(3))
            else {
                damaged += 1
                continue
            }
            guard entries[word(1)] == nil else { continue }
            var entry = Entry()
            (entry.facts, entry.seen) = (Array(parts[4]), seen)
            if word(2).hasPrefix("device ") { entry.enrolment = String(word(2).dropFirst(7)) }
            if fits(entry) { insert(entry, word(1)) } else { damaged += 1 }
        }
        return damaged
    }
}
