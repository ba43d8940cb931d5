// The supervisor's side of the fleet: keeps the inventory from what workers see, stores it in `server.state_dir`, reports it, and hands
// orders to the worker that has the device.

import PikoBase
import PikoConfig
import PikoControl
import PikoJSON
import PikoReactor
import PikoTelemetry

/// Keeps this node's inventory.
final class FleetKeeper {
    private let loop: Loop
    private let log: Logger
    private let lifecycle: Lifecycle
    private let processes: ProcessTable
    private let counters: Counters
    private var pages = [InventoryPage](repeating: InventoryPage(), count: InventoryPages.count)
    private let files: [StateFile]
    /// The key of each open tunnel's entry.
    private var keys: [TunnelPlace: String] = [:]
    /// Devices with several running agents: since when, or nil once that was logged.
    private var duplicates: [String: Instant?] = [:]
    private var timer: CallbackTimer?
    private var refresher: CallbackTimer?
    private var nextPage = 0
    private var proofs = SpentProofs()
    private var isRunning = false

    /// An inventory of up to this size is reported in one answer.
    private static let oneAnswerBytesMax = 1 << 20
    /// After a power cut, a device's dead session lives beside its new one for less than this.
    private static let duplicateTime = Duration.seconds(90)
    /// The pause after saving pages grows with their size, so that a large fleet does not keep the disk busy.
    private static let savePause = Duration.seconds(5)
    private static let savedBytesPerSecond = 50_000
    /// Further pages wait for the next save.
    private static let saveBytesMax = 250_000
    /// After a crash, the last-seen times of devices that were online are at most about this much too early.
    private static let refreshEvery = Duration.seconds(3_600)

    init(_ parts: NodeParts, lifecycle: Lifecycle, processes: ProcessTable, counters: Counters) {
        loop = parts.loop
        log = parts.log
        self.lifecycle = lifecycle
        self.processes = processes
        self.counters = counters
        files = (0..<InventoryPages.count).map { StateFile(.devices($0), in: parts.state) }
        timer = CallbackTimer(loop) { [unowned self] in tick() }
        refresher = CallbackTimer(loop) { [unowned self] in
            markOnlinePages()
            start()
        }
        for page in pages.indices { connectFile(of: page) }
    }

    private var now: UInt64 { SystemClock.unixNanoseconds / 1_000_000_000 }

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

    /// Handles a worker's message if it is about the fleet. Returns whether it was.
    func takes(_ message: ControlMessage, from link: WorkerLink) -> Bool {
        guard case .reportRequest(let request, let path) = message, path == "devices" || path.hasPrefix("devices/") else { return false }
        if proofs.answers(request, path, from: link) { return true }
        if request == 0 {
            for line in link.receivedFields.lines(.sightings) { JSONValue(document: Array(line.utf8)).map { note($0, from: link.worker) } }
            changed()
            return true
        }
        let order = link.receivedFields.bytes(.orders).flatMap(JSONValue.init(document:))
        let report =
            link.waitingCount > Report.waitingMax
            ? .failure(503, "too many status requests at once; try again") : order.map(carryOut) ?? report(page: path.dropFirst(8))
        for start in stride(from: 0, to: report.body.count, by: ControlLimits.reportBytesMax) {
            let end = min(start + ControlLimits.reportBytesMax, report.body.count)
            link.send(
                .reportPage(request: request, status: report.status, bytes: Array(report.body[start..<end]), last: end == report.body.count)
            )
        }
        return true
    }

    private func note(_ line: JSONValue, from worker: UInt32) {
        if line["reset"] != nil { return workerEnded(worker) }
        if let tunnel = line["gone"]?.integer { return leave(TunnelPlace(worker: worker, tunnel: UInt64(clamping: tunnel))) }
        guard let tunnel = line["tunnel"]?.integer, let facts = line["facts"], let name = facts["name"]?.string else { return }
        let place = TunnelPlace(worker: worker, tunnel: UInt64(clamping: tunnel))
        let key = VisibleText.escaping((facts["tenant"]?.string.map { $0 + "/" } ?? "") + name)
        let page = InventoryPages.page(of: key)
        if keys[place] != key { leave(place) }
        keys[place] = key
        let dropped = pages[page].note(key, facts, at: place, endpoint: line["endpoint"]?.string ?? "", now: now)
        for _ in 0..<dropped { counters.count(fleet: .dropped) }
        if duplicates[key] == nil, pages[page].entries[key]?.instances.count ?? 0 > 1 { duplicates[key] = loop.now }
    }

    private func leave(_ place: TunnelPlace) {
        guard let key = keys.removeValue(forKey: place) else { return }
        let page = InventoryPages.page(of: key)
        pages[page].leave(key, at: place, now: now)
        if duplicates[key] != nil, pages[page].entries[key]?.instances.count ?? 0 < 2 { duplicates.removeValue(forKey: key) }
    }

    func workerEnded(_ worker: UInt32) {
        for place in keys.keys.filter({ $0.worker == worker }) { leave(place) }
        changed()
    }

    // MARK: Reports and orders

    /// The control socket's command. The answer is passed as text, so that the supervisor need not parse a long list.
    func answer(_ request: JSONValue) -> JSONValue {
        let order = request["order"]?.updating([JSONMember("author", .string("control socket"))])
        let report = order.map(carryOut) ?? report(page: (request["page"]?.string ?? "")[...])
        return JSONValue(fields: ["body": .string(String(decoding: report.body, as: UTF8.self))])
    }

    /// One page by its number, or the devices that have reported "order-ID". Without either: all agents if they are few, and otherwise
    /// only the number of pages to ask for.
    private func report(page: Substring) -> Report {
        let order = page.hasPrefix("order-") ? String(page.dropFirst(6)) : nil
        var wanted = order != nil || pages.reduce(0) { $0 + $1.bytes } <= Self.oneAnswerBytesMax ? pages.indices : 0..<0
        if !page.isEmpty, order == nil {
            guard let number = Int(page), pages.indices.contains(number) else { return .failure(404, "no such page") }
            wanted = number..<number + 1
        }
        var report = Report(status: 200)
        report.body = Array("{\"pages\":\(wanted.isEmpty ? pages.count : 0),\"devices\":[".utf8)
        for number in wanted { pages[number].appendReport(to: &report.body, order: order) }
        if report.body.last == UInt8(ascii: ",") { report.body.removeLast() }
        report.body += "]}".utf8
        return report.body.count > Report.bodyBytesMax ? .tooLong : report
    }

    private func carryOut(_ request: JSONValue) -> Report {
        guard let action = request["action"]?.string, ["apply", "diagnose", "forget"].contains(action) else {
            return .failure(400, "unknown action; apply, diagnose and forget are known")
        }
        let order = JSONValue.object(request.allMembers.filter { $0.name != "devices" })
        guard order.documentBytes.count <= PushedListeners.bytesMax + 2_048 else { return .failure(400, "the order is too large") }
        guard isRunning else { return .failure(503, "the node is being upgraded; try again") }
        let wanted = (request["devices"]?.allStrings ?? []).prefix(100)
        let reached = wanted.filter { key in
            action == "forget" ? pages[InventoryPages.page(of: key)].forget(key) : send(order, to: key)
        }
        if !reached.isEmpty {
            log.info(.server, "fleet order") {
                $0.field("action", action)
                $0.field("author", request["author"]?.string ?? "")
                if let config = request["config"]?.string { $0.field("config", config) }
                $0.field("devices", reached)
            }
        }
        changed()
        // A repeated order reaches no device, but must fail too. 503 would make the worker repeat it.
        for page in Set(action == "forget" ? wanted.map(InventoryPages.page) : []) {
            guard let failure = files[page].saveNow() else { continue }
            return .failure(500, "forgotten, but a restart could undo it: \(failure); fix server.state_dir")
        }
        return Report(JSONValue(fields: ["reached": JSONValue(strings: reached)]))
    }

    /// Sends the order through one tunnel of each agent that runs as this device.
    private func send(_ order: JSONValue, to key: String) -> Bool {
        guard let entry = pages[InventoryPages.page(of: key)].entries[key], entry.isEnrolled else { return false }
        var reached: Set<String> = []
        for (place, tunnel) in entry.tunnels where !tunnel.instance.isEmpty && reached.count < 4 {
            guard let link = processes[place.worker]?.link, link.features.contains(ControlFeatures(field: .orders)),
                link.waitingCount <= Report.waitingMax, reached.insert(tunnel.instance).inserted
            else { continue }
            let line = JSONValue(fields: ["tunnel": JSONValue(unsigned: place.tunnel), "order": order]).documentText
            link.send(.inquire(request: 0, path: "devices"), fields: ControlFields(.orders, line: line))
        }
        return !reached.isEmpty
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
        for case (let key, let since?) in duplicates {
            changed()
            guard loop.now - since >= Self.duplicateTime else { continue }
            duplicates[key] = .some(nil)
            counters.count(fleet: .duplicates)
            log.warn(.server, "two running devices have one identity") {
                $0.field("device", key)
                $0.field("hint", "empty the agent's state_dir on one of them, and in the image")
            }
        }
    }

    private func save(_ page: Int) {
        pages[page].isChanged = false
        files[page].save()
    }
}
