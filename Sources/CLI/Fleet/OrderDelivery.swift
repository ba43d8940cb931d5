// Gives one order to devices, at whichever node has each, and waits for their results.

import Glibc
import PikoBase
import PikoDocuments
import PikoFleet
import PikoHelpers
import PikoJSON
import PikoReactor

struct OrderDelivery {
    private let client: FleetClient
    private var order: FleetOrder
    private var progress: OrderProgress
    /// Each device's node.
    private var nodes: [String: String]
    /// Why a node has not taken the order when it was last asked.
    private var failures: [String: CommandFailure] = [:]
    private var nextRepeat = SystemClock.now + Self.repeatAfter
    private var nextSearch = SystemClock.now

    private let id = String(Random.number(), radix: 16)
    private static let repeatAfter = Duration.seconds(3)

    /// Returns each device's outcome. `report` gets the number of devices that have finished.
    static func run(
        _ action: FleetOrder.Action, for devices: [DeviceView], through client: FleetClient, report: (Int) -> Void = { _ in }
    ) throws(CommandFailure) -> [String: OrderProgress.Outcome] {
        var delivery = OrderDelivery(action, for: devices, through: client)
        try delivery.start()
        while !delivery.progress.isFinished {
            let before = delivery.progress.outcomes.count
            usleep(delivery.progress.runningCount > 100 ? 1_000_000 : 200_000)
            delivery.advance()
            if delivery.progress.outcomes.count > before { report(delivery.progress.outcomes.count) }
        }
        return delivery.progress.outcomes
    }

    private init(_ action: FleetOrder.Action, for devices: [DeviceView], through client: FleetClient) {
        self.client = client
        progress = OrderProgress(action, for: devices.map(\.key))
        nodes = Dictionary(devices.map { ($0.key, $0.node) }) { $1 }
        order = FleetOrder(action)
        order.id = id
    }

    /// Fails only if no node takes the order. Otherwise some devices have it, and may need it again.
    private mutating func start() throws(CommandFailure) {
        let asked = Set(progress.next.compactMap { nodes[$0] })
        sendToNext()
        if failures.count == asked.count, let failure = failures.values.first { throw failure }
    }

    private mutating func advance() {
        for (key, result) in client.results(of: id) { progress.note(result, of: key, at: SystemClock.now) }
        progress.expire(at: SystemClock.now) { [nodes, failures] key in
            nodes[key].flatMap { failures[$0] }.map { "its node has not taken the order: \($0.message)" }
                ?? "the device did not answer in time"
        }
        if SystemClock.now >= nextRepeat {
            let devices = progress.needingRepeat
            locate(devices)
            send(to: devices)
            nextRepeat = SystemClock.now + Self.repeatAfter
        }
        sendToNext()
    }

    private mutating func sendToNext() {
        let devices = progress.next
        progress.startNext(at: SystemClock.now)
        send(to: devices)
    }

    private mutating func send(to devices: [String]) {
        for (node, group) in Dictionary(grouping: devices, by: { nodes[$0] ?? "" }) {
            do throws(CommandFailure) {
                for key in try client.give(order, for: group, at: node) { progress.noteReplaced(key) }
                failures[node] = nil
            } catch {
                failures[node] = error
            }
        }
    }

    /// Devices may be at other nodes by now. The larger the inventory, the less often it is read.
    private mutating func locate(_ devices: [String]) {
        let start = SystemClock.now
        guard !devices.isEmpty, start >= nextSearch else { return }
        let known = (try? client.list(onPages: Set(devices.map(InventoryPages.page)))) ?? []
        for device in known where nodes[device.key] != nil { nodes[device.key] = device.node }
        nextSearch = start + min((SystemClock.now - start) * 4, .seconds(20))
    }
}
