// Keeps the inventory up to date from what workers see, stores it in `server.state_dir`, and lists it.

import PikoBase
import PikoFeatureSeam
import PikoFleet
import PikoJSON
import PikoReactor
import PikoTelemetry
import PikoText

/// This node's inventory. A key is TENANT/NAME or NAME.
final class InventoryStore {
    /// Gets the key of a device when one of its agent processes comes or goes.
    var instancesChanged: (String) -> Void = { _ in }
    var deviceReported: (_ key: String) -> Void = { _ in }
    /// Gets the member `order` of a device's report, once that order has ended.
    var orderEnded: (_ key: String, _ result: JSONValue) -> Void = { _, _ in }
    var deviceForgotten: (_ key: String) -> Void = { _ in }
    var entryRemoved: (_ key: String, InventoryPage.Entry) -> Void = { _, _ in }
    let owners: DeviceOwners
    let aliases: AliasRecords
    private let counters: Counters
    private var pages = [InventoryPage](repeating: InventoryPage(), count: InventoryPages.count)
    private let files: [StateFile]
    /// The key of each open tunnel's entry.
    private var keys: [TunnelPlace: String] = [:]
    private var timer: CallbackTimer?
    private var refresher: CallbackTimer?
    private var nextPage = 0
    private(set) var isRunning = false

    /// An inventory of up to this size is reported in one answer.
    private static let oneAnswerBytesMax = 1 << 20
    /// The pause after saving pages grows with their size, so that a large fleet does not keep the disk busy.
    private static let savePause = Duration.seconds(5)
    private static let savedBytesPerSecond = 50_000
    /// Further pages wait for the next save.
    private static let saveBytesMax = 250_000
    /// After a crash, the last-seen times of devices that were online are at most about this much too early.
    private static let refreshEvery = Duration.seconds(3_600)

    init(_ parts: NodeParts, owners: DeviceOwners, counters: Counters) {
        self.owners = owners
        aliases = AliasRecords(parts, owners: owners)
        self.counters = counters
        files = (0..<InventoryPages.count).map { StateFile(.devices($0), in: parts.state) }
        timer = CallbackTimer(parts.loop) { [unowned self] in tick() }
        refresher = CallbackTimer(parts.loop) { [unowned self] in
            markOnlinePages()
            start()
        }
        for page in pages.indices { connectFile(of: page) }
    }

    private var now: UInt64 { SystemClock.unixNanoseconds / 1_000_000_000 }

    subscript(key: String) -> InventoryPage.Entry? { pages[InventoryPages.page(of: key)].entries[key] }

    func entries(onPage page: Int) -> [String: InventoryPage.Entry] { pages.indices.contains(page) ? pages[page].entries : [:] }

    var runningDevices: [String] { pages.flatMap { page in page.entries.compactMap { $0.value.instances.isEmpty ? nil : $0.key } } }

    func start() {
        isRunning = true
        refresher?.schedule(after: Self.refreshEvery)
        changed()
    }

    /// Saves what has changed, before the node ends or another program takes over.
    func stop() {
        isRunning = false
        timer?.cancel()
        refresher?.cancel()
        for page in pages.indices where pages[page].isChanged { save(page) }
    }

    private func markOnlinePages() {
        for page in pages.indices where pages[page].entries.values.contains(where: { !$0.tunnels.isEmpty }) { pages[page].isChanged = true }
    }

    // MARK: From workers

    func apply(_ updates: [InventoryUpdate], from worker: UInt32) {
        for update in updates {
            switch update {
            case .reset: for place in keys.keys.filter({ $0.worker == worker }) { leave(place) }
            case .open(let tunnel, let endpoint, let facts): note(facts, at: TunnelPlace(worker: worker, tunnel: tunnel), endpoint)
            case .closed(let tunnel): leave(TunnelPlace(worker: worker, tunnel: tunnel))
            }
        }
        changed()
    }

    private func note(_ facts: JSONValue, at place: TunnelPlace, _ endpoint: String) {
        guard let name = facts["name"]?.string, let facts = owners.marking(facts) else { return }
        let key = VisibleText.escaping((facts["tenant"]?.string.map { $0 + "/" } ?? "") + name)
        let page = InventoryPages.page(of: key)
        if keys[place] != key { leave(place) }
        keys[place] = key
        let instances = pages[page].entries[key]?.instances.count ?? 0
        let dropped = pages[page].note(key, facts, at: place, endpoint: endpoint, now: now)
        for _ in 0..<dropped { counters.count(fleet: .dropped) }
        if pages[page].entries[key]?.isEnrolled == true { deviceReported(key) }
        if let result = facts["order"], ["done", "failed"].contains(result.text("state")) { orderEnded(key, result) }
        if pages[page].entries[key]?.instances.count ?? 0 != instances { instancesChanged(key) }
    }

    private func leave(_ place: TunnelPlace) {
        guard let key = keys.removeValue(forKey: place) else { return }
        let page = InventoryPages.page(of: key)
        let instances = pages[page].entries[key]?.instances.count
        pages[page].leave(key, at: place, now: now)
        if instances == nil || pages[page].entries[key]?.instances.count != instances { instancesChanged(key) }
    }

    // MARK: For operators

    /// One page by its number, or the devices that have reported "order-ID". Without either: all agents if they are few, and otherwise
    /// only the number of pages to ask for. "alias-HEX" gives the numbers of the pages whose devices have that alias.
    func report(page: Substring) -> Report {
        if page.hasPrefix("alias-"), let alias = Hex.decode(page.dropFirst(6).utf8) {
            let numbers = Set(aliases.devices(called: String(decoding: alias, as: UTF8.self)).map(InventoryPages.page))
            var report = Report(status: 200)
            report.body = JSONValue(fields: ["pages": .array(numbers.map { .integer(Int64($0)) })]).documentBytes
            return report
        }
        let order = page.hasPrefix("order-") ? String(page.dropFirst(6)) : nil
        var wanted = order != nil || pages.reduce(0) { $0 + $1.bytes } <= Self.oneAnswerBytesMax ? pages.indices : 0..<0
        if !page.isEmpty, order == nil {
            guard let number = Int(page), pages.indices.contains(number) else { return .failure(404, "no such page") }
            wanted = number..<number + 1
        }
        var report = Report(status: 200)
        report.body = Array("{\"pages\":\(wanted.isEmpty ? pages.count : 0),\"devices\":[".utf8)
        for number in wanted {
            pages[number].appendReport(to: &report.body, order: order, revoked: owners.isRevoked, alias: aliases.alias)
        }
        if report.body.last == UInt8(ascii: ",") { report.body.removeLast() }
        report.body += "]}".utf8
        return report.body.count > Report.bodyBytesMax ? .tooLong : report
    }

    /// Removes an offline entry. Returns whether there was one.
    func forget(_ key: String) -> Bool {
        changed()
        let entry = self[key]
        let wasListed = pages[InventoryPages.page(of: key)].forget(key)
        if wasListed, let entry { entryRemoved(key, entry) }
        // Also if it was not listed: this node may be about to adopt it from its record.
        if self[key] == nil { deviceForgotten(key) }
        return wasListed
    }

    /// Drops the agents of removed tenants. `isNews`: they have just ended, so entries without an ID are theirs too.
    func removeAgents(of tenants: Set<Substring>, isNews: Bool) {
        for page in pages.indices where !tenants.isEmpty {
            for (key, entry) in pages[page].entries where tenants.contains(DeviceOwners.tenant(of: key)) {
                guard owners.hasEnded(JSONValue(document: entry.facts)) ?? isNews else { continue }
                for place in entry.tunnels.keys { leave(place) }
                _ = forget(key)
            }
        }
    }

    /// Lists another node's device as offline.
    func adopt(_ key: String, _ facts: JSONValue, seen: UInt64) {
        if !pages[InventoryPages.page(of: key)].adopt(key, facts, seen: seen) { counters.count(fleet: .dropped) }
        changed()
    }

    /// Writes the pages of these keys. `done` gets the first failure.
    func save(pagesOf keys: [String], then done: @escaping (String?) -> Void) {
        let chosen = Set(keys.map(InventoryPages.page)).map { files[$0] }
        var open = chosen.count
        var failure: String?
        if chosen.isEmpty { return done(nil) }
        for file in chosen {
            file.save { _ in
                failure = failure ?? file.failure
                open -= 1
                if open == 0 { done(failure) }
            }
        }
    }

    // MARK: The disk

    private func connectFile(of page: Int) {
        files[page].contents = { [unowned self] in pages[page].stored(now: now) }
        files[page].merge = { [unowned self] bytes in
            pages[page].merge(stored: bytes) == 0
                ? .merged
                : .incomplete("parts of the stored list of devices can't be read; those devices are listed again when they connect")
        }
        files[page].refresh()
    }

    private func changed() { if isRunning, timer?.isScheduled == false { timer?.schedule(after: Self.savePause) } }

    /// Saves a small list whole, and a large one a page at a time.
    private func tick() {
        var bytes = 0
        for page in (nextPage..<nextPage + pages.count).map({ $0 % pages.count }) where pages[page].isChanged && bytes < Self.saveBytesMax {
            nextPage = page + 1
            bytes += pages[page].bytes
            save(page)
            timer?.schedule(after: Self.savePause + .seconds(bytes / Self.savedBytesPerSecond))
        }
    }

    private func save(_ page: Int) {
        pages[page].isChanged = false
        files[page].save()
    }
}
