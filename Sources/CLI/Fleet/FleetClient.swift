// Reads the inventories of all nodes, and gives orders through the API.

internal import PikoBase
internal import PikoConfig
internal import PikoDocuments
internal import PikoFleet
internal import PikoHelpers
internal import PikoJSON
internal import PikoTelemetry
internal import PikoText
internal import PikoWire

/// Talks to a cluster about its devices.
final class FleetClient {
    private let config: StatusConfig
    private let api: APIClient
    /// The nodes that answered the last question.
    private(set) var nodes: [String] = []
    /// The nodes that did not.
    private(set) var missing: Set<String> = []
    private lazy var hosts = HostNames(config)
    private var warnedOf: Set<String> = []

    /// Well within the API's limit for a body.
    private static let orderBytesMax = 32_768

    init(_ config: FleetToolConfig) {
        self.config = config.status
        api = APIClient(to: config.status)
    }

    /// The devices by key. `pages`: only those pages are needed.
    func devices(onPages pages: Set<Int>? = nil) throws(CommandFailure) -> [String: DeviceView] {
        Dictionary(uniqueKeysWithValues: try list(onPages: pages).map { ($0.key, $0) })
    }

    /// The same in the order of arrival. That is also their order in memory, which makes a large fleet much faster to go through.
    func list(onPages pages: Set<Int>? = nil) throws(CommandFailure) -> [DeviceView] {
        var devices: [DeviceView] = []
        var places: [String: Int] = [:]
        var failure: CommandFailure?
        (nodes, missing) = ([], [])
        let asked = try ClusterNodes.list(config)
        for (node, isReachable) in asked {
            do throws(CommandFailure) {
                guard isReachable else { throw CommandFailure("unreachable") }
                var wanted: [Int?] = pages.flatMap { $0.count == 1 ? $0.map { $0 } : nil } ?? [nil]
                while let page = wanted.popLast() {
                    let answer = try get(page.map { "\($0)" }, from: node)
                    if page == nil, answer["pages"] != .integer(0) { wanted = (pages ?? Set(0..<InventoryPages.count)).map { $0 } }
                    let found = answer["devices"]?.array ?? []
                    // The other pages and nodes have about as many.
                    if devices.isEmpty { places.reserveCapacity(min(found.count * (wanted.count + 1) * asked.count, 1 << 17)) }
                    for facts in found {
                        let device = DeviceView(facts, node: node)
                        if let place = places[device.key] {
                            devices[place].merge(device)
                        } else {
                            places[device.key] = devices.count
                            devices.append(device)
                        }
                    }
                }
                nodes.append(node)
            } catch {
                missing.insert(node)
                failure = CommandFailure(Diagnosis.plain("node \(hosts.label(node)): \(error.message)"))
                if let failure, warnedOf.insert(node).inserted {
                    Output.complain("warning: \(failure.message); its devices are missing here\n")
                }
            }
        }
        if nodes.isEmpty, let failure { throw failure }
        return devices
    }

    /// The pages that may have a device with this name or alias. Nil if the node doesn't tell.
    func pages(ofDeviceCalled name: String) -> Set<Int>? {
        let node = config.forward
        guard let numbers = (try? get("alias-\(Hex.encode(Array(name.utf8)))", from: node))?["pages"]?.array else { return nil }
        return Set(numbers.compactMap { $0.integer.map { Int($0) } } + [InventoryPages.page(of: name)])
    }

    /// What devices have reported of an order, by key. Nodes that don't answer are left out.
    func results(of id: String) -> [String: JSONValue] {
        var views: [String: DeviceView] = [:]
        var ends: [String: JSONValue] = [:]
        for node in nodes {
            for facts in (try? get("order-\(id)", from: node))?["devices"]?.array ?? [] {
                let view = DeviceView(facts, node: node)
                views[view.key, default: view].merge(view)
                if view.lastOrder?.text("state") != "running" { ends[view.key] = view.lastOrder }
            }
        }
        // A node that the device has left still has an earlier stage.
        return views.compactMapValues(\.lastOrder).merging(ends) { $1 }
    }

    private func get(_ page: String?, from node: String) throws(CommandFailure) -> JSONValue {
        try ClusterNodes.get("/status/devices" + (page.map { "/\($0)" } ?? ""), from: node, config)
    }

    /// Gives the order for these devices to a node. Returns the devices at which a later order has replaced it.
    func give(_ order: FleetOrder, for keys: [String], at node: String) throws(CommandFailure) -> [String] {
        var (replaced, rest) = ([String](), keys[...])
        while !rest.isEmpty {
            var room = Self.orderBytesMax - order.json.documentBytes.count
            let count = rest.prefix(100).count { key in
                room -= key.utf8.count + 3
                return room >= 0
            }
            var batch = order
            batch.devices = Array(rest.prefix(max(count, 1)))
            rest = rest.dropFirst(max(count, 1))
            var request = DeviceOrder()
            request.node = node
            request.order = batch.json
            replaced += DeviceOrderAnswer(try call(.post, "orders", request.json)).replaced
        }
        return replaced
    }

    /// Removes an offline device from every node's list.
    func forget(_ device: DeviceView) throws(CommandFailure) {
        let path = "devices/\(PercentText.encode(device.name))?" + PercentText.query([("tenant", device.tenant ?? "")])
        if let failure = Receipt(try call(.delete, path, nil)).nodes?.failure { throw CommandFailure(VisibleText.escaping(failure)) }
    }

    /// The command adds the program's name to every failure itself.
    private func call(_ method: Method, _ path: String, _ body: JSONValue?) throws(CommandFailure) -> JSONValue {
        do {
            return try api.call(method, path, body)
        } catch {
            let prefix = "piko: "
            throw error.message.hasPrefix(prefix) ? CommandFailure(String(error.message.dropFirst(prefix.count))) : error
        }
    }
}
