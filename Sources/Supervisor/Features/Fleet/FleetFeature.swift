// The fleet as a feature of the node: the inventory, orders for devices, and the ledger of their proofs.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoFleet
import PikoGossip
import PikoJSON
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Answers workers and operators, and hands each order to the worker that has the device.
final class FleetFeature: NodeFeature, OperationSource, AgentHistory {
    private let devices: DeviceOperations
    private let enrolment: EnrolmentOperation
    private let log: Logger
    private let auditLog: AuditLog
    private let calls: NodeCalls
    private let processes: ProcessTable
    private let inventory: InventoryStore
    private let duplicates: DuplicateWatch
    private let shared: DeviceRecords
    private let removed: RemovedDevices
    private let records: RecordStore
    private var orders = RecentOrders()
    /// All workers ask this one ledger.
    private var proofs = ProofLedger(now: SystemClock.now)

    private static let devicesPerOrderMax = 100
    private static let instancesPerOrderMax = 4
    /// Devices ignore an order with a longer ID.
    private static let idBytesMax = 64
    private static let service = "devices"
    private static let upgrading = "the node is being upgraded; try again"
    private static let unknownAction = "unknown action; apply, diagnose, update, revert and forget are known"

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, registry: Registry, table: OwnerTable, counters: Counters,
        tokens: TokenList, cluster: @escaping () -> Cluster?
    ) {
        log = parts.log
        auditLog = parts.audit
        calls = parts.calls
        processes = registry.processes
        let owners = DeviceOwners(lifecycle: lifecycle, records: parts.records, table: table)
        enrolment = EnrolmentOperation(lifecycle: lifecycle, owners: owners, tokens: tokens)
        inventory = InventoryStore(parts, owners: owners, counters: counters)
        devices = DeviceOperations(parts, inventory, cluster: cluster)
        duplicates = DuplicateWatch(parts, inventory, registry: registry, counters: counters, cluster: cluster)
        records = parts.records
        shared = DeviceRecords(parts, inventory)
        removed = RemovedDevices(parts, inventory)
        calls.serve(Self.service) { [unowned self] request, _, reply in answer(JSONValue(document: request) ?? .null) { reply($0.body) } }
        inventory.orderEnded = { [unowned self] in record(result: $1, of: $0) }
    }

    func start() {
        inventory.start()
        inventory.aliases.readAll()
        duplicates.start()
        inventory.removeAgents(of: inventory.owners.endedNames(records.records(of: .tenant).map(\.key)), isNews: false)
        shared.membersChanged()
    }

    func stop() {
        duplicates.stop()
        shared.stop()
        removed.stop()
        inventory.stop()
    }

    func clusterChanged(_ event: ClusterEvent) { duplicates.clusterChanged(event) }

    var hasHadAgent: Bool { (0..<InventoryPages.count).contains { !inventory.entries(onPage: $0).isEmpty } }

    func configurationChanged() { inventory.owners.configurationChanged() }
    func recordsStateChanged() { shared.membersChanged() }
    func recordsChanged(_ keys: [RecordKey]) {
        inventory.removeAgents(of: inventory.owners.endedNames(keys), isNews: true)
        inventory.aliases.recordsChanged(keys)
        shared.recordsChanged(keys)
        removed.recordsChanged(keys)
    }

    func render(into metrics: inout MetricsWriter) { shared.render(into: &metrics) }

    func workerEnded(_ worker: UInt32) { inventory.apply([.reset], from: worker) }

    func receive(_ request: FeatureRequest, from process: WorkerProcess) {
        let link = process.link
        switch request {
        case .inventory(let updates): inventory.apply(updates, from: process.worker)
        case .spendProof(let number, let digest, let time) where !link.isBacklogged:
            let isFirstUse = proofs.spend(ProofSummary(digest: digest, time: time), now: SystemClock.now)
            FeatureUpdate.proofSpent(request: number, isFirstUse ? .firstUse : .replayed).send(to: [link])
        default: break
        }
    }

    var operations: [Operation] {
        let reports = [StatusRoute.devices, .devicePage].map { route in
            Operation(status: route) { [inventory] path, reply in reply(inventory.report(page: path.dropFirst(route.rawValue.count))) }
        }
        let naming = AliasOperations(aliases: inventory.aliases, devices: devices)
        let ordering = Operation(
            "giveOrder", .post("orders"), for: .deployer, "Give an order to devices. It needs a key made with --deploy.", run: give)
        return devices.operations + naming.operations + enrolment.operations + reports + [ordering]
    }

    var agents: any AgentDirectory { devices }

    func findDevices(called name: String, _ done: @escaping ([String]) -> Void) { devices.findDevices(called: name, done) }

    var problems: [Problem] { duplicates.problems }

    private func give(_ call: Call<DeviceOrder, DeviceOrderAnswer>) throws {
        guard FleetOrder(json: call.input.order ?? .null) != nil else { throw Refusal(field: "order", Self.unknownAction) }
        func finish(_ body: [UInt8], failure kind: Refusal.Kind) {
            let answer = JSONValue(document: body) ?? .null
            if let error = answer["error"]?.string { return call.refuse(Refusal(error == Self.upgrading ? .tryAgain : kind, error)) }
            call.reply(DeviceOrderAnswer(answer), audit: nil)
        }
        let source = call.caller.address.isEmpty ? "" : " from \(call.caller.address)"
        var request = call.input
        // Another node gets the whole object, because its version may know more of it.
        request.order = request.order?.updating(fields: ["author": .string((call.caller.author ?? "") + source)])
        guard let node = request.node, node != "local", node != records.nodeID else {
            return answer(request.json) { finish($0.body, failure: Refusal.Kind(rawValue: $0.status) ?? .failed) }
        }
        calls.callWithRetries(node, Self.service, request.json.documentBytes) { result in
            switch result {
            case .success(let body): finish(body, failure: .incomplete)
            case .failure(let failure): call.refuse(Refusal(.incomplete, "node \(VisibleText.escaping(node)): \(failure)"))
            }
        }
    }

    private func answer(_ request: JSONValue, _ reply: @escaping (Report) -> Void) {
        guard let json = request["order"] else { return reply(inventory.report(page: Substring(request.text("page")))) }
        var order = FleetOrder(json: json)
        order?.author = json["author"]?.string ?? AuditLog.controlSocket
        carryOut(order, reply)
    }

    private func carryOut(_ order: FleetOrder?, _ reply: @escaping (Report) -> Void) {
        guard var order else { return reply(.failure(400, Self.unknownAction)) }
        let wanted = Array(exchange(&order.devices, with: []).prefix(Self.devicesPerOrderMax))
        guard order.json.documentBytes.count <= PushedListeners.bytesMax + 2_048 else {
            return reply(.failure(400, "the order is too large"))
        }
        guard inventory.isRunning else { return reply(.failure(503, Self.upgrading)) }
        let listed = Self.ledgerOrder(order)
        var answer = DeviceOrderAnswer()
        var informed: [String] = []
        for device in wanted {
            if let listed, inventory[device]?.isEnrolled == true, !orders.admit(listed, for: device, at: SystemClock.now) {
                answer.replaced.append(device)
            } else if order.action == .forget ? inventory.forget(device) : send(order, to: device) {
                answer.reached.append(device)
                // Commands repeat their orders, also at the next node if a device moves.
                let isFirst = listed == nil || orders.noteSent(to: device)
                if isFirst, order.id == nil || inventory[device]?.order != order.id { informed.append(device) }
            }
        }
        if order.action == .forget { inventory.aliases.release(answer.reached) }
        if !informed.isEmpty {
            audit(order, reached: informed)
            log.info(.server, "fleet order") {
                $0.field("action", order.action.name)
                $0.field("author", order.author ?? "")
                if case .apply(_, let digest, _) = order.action { $0.field("config", digest) }
                $0.field("devices", informed)
            }
        }
        // A repeated order reaches no device, but must fail too. 503 would make the worker repeat it.
        inventory.save(pagesOf: order.action == .forget ? wanted : []) { [answer] failure in
            if let failure { return reply(.failure(500, "forgotten, but a restart could undo it: \(failure); fix server.state_dir")) }
            reply(Report(answer.json))
        }
    }

    /// Nil unless the order changes a device's program.
    private static func ledgerOrder(_ order: FleetOrder) -> RecentOrders.Order? {
        guard let id = order.id, id.utf8.count <= idBytesMax else { return nil }
        let version: String
        switch order.action {
        case .update(let update, _): version = (try? UpdateText(Array(update.text.utf8)))?.version.description ?? "unknown"
        case .revert: version = ""
        case .apply, .diagnose, .forget: return nil
        }
        return RecentOrders.Order(id: id, action: order.action.name, author: order.author ?? "", version: version)
    }

    /// Adds the end of an order to the device's history.
    private func record(result: JSONValue, of device: String) {
        guard let order = orders.end(result.text("id"), at: device) else { return }
        var outcome = "done"
        if result.text("state") != "done" {
            let reason = String(result.text("detail").unicodeScalars.prefix(300))
            outcome = "\(result["refused"] == .bool(true) ? "refused" : "failed"): \(reason)"
        }
        let detail = order.version.isEmpty ? outcome : "version \(order.version), \(outcome)"
        var entry = AuditEntry(action: "device.\(order.action)", detail: detail, subject: device)
        entry.takesOwnersRoom = true
        auditLog.keep(entry, Caller(role: .admin, author: order.author))
    }

    /// Orders also come from other nodes, so the node that carries one out writes the line.
    private func audit(_ order: FleetOrder, reached: [String]) {
        let object: String
        switch order.action {
        case .diagnose: return
        case .update(let update, _): object = (try? UpdateText(Array(update.text.utf8))).map { "\($0.version)/\($0.serial)" } ?? ""
        case .revert: object = ""
        case .apply(_, let digest, _): object = digest
        case .forget: object = reached.map { NameSearch.ownName($0) }.joined(separator: " ")
        }
        let devices = reached.joined(separator: " ")
        auditLog.note(action: "device.\(order.action.name)", object: object, author: order.author ?? "", detail: devices)
    }

    /// Sends the order through one tunnel of each agent that runs as this device.
    private func send(_ order: FleetOrder, to device: String) -> Bool {
        guard let entry = inventory[device], entry.isEnrolled else { return false }
        var reached: Set<String> = []
        for (place, tunnel) in entry.tunnels where !tunnel.instance.isEmpty && reached.count < Self.instancesPerOrderMax {
            guard let link = processes[place.worker]?.link, !link.isBacklogged, reached.insert(tunnel.instance).inserted else { continue }
            FeatureUpdate.fleetOrder(tunnel: place.tunnel, order).send(to: [link])
        }
        return !reached.isEmpty
    }
}
