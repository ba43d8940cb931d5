// Reads the inventories of all nodes and gives orders, through the admin port or one node's control socket.

internal import Glibc
internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import PikoDocuments
internal import PikoFleet
internal import PikoHelpers
internal import PikoJSON
internal import PikoTelemetry
internal import PikoText

/// Talks to a cluster about its devices.
final class FleetClient {
    private let config: FleetToolConfig
    /// The nodes that answered the last question.
    private(set) var nodes: [String] = []
    /// The nodes that did not.
    private(set) var missing: Set<String> = []
    private lazy var hosts = HostNames(config)
    private var warnedOf: Set<String> = []

    /// An order travels in a header, and the admin port takes heads of 16 KiB.
    private static let orderBytesMax = 10_240

    init(_ config: FleetToolConfig) { self.config = config }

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
        let asked = config.controlSocket.isEmpty ? try ClusterNodes.list(config.status) : try nodesOfSocket()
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
        let node = config.controlSocket.isEmpty ? config.status.forward : "local"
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
        guard config.controlSocket.isEmpty else { return try askSocket(FleetRequest(node: node, page: page)) }
        return try ClusterNodes.get("/status/devices" + (page.map { "/\($0)" } ?? ""), from: node, config.status)
    }

    /// Gives the order for these devices to a node. Returns the devices that it reached.
    func give(_ order: FleetOrder, for keys: [String], at node: String) throws(CommandFailure) -> [String] {
        var (reached, rest) = ([String](), keys[...])
        while !rest.isEmpty {
            var room = Self.orderBytesMax - order.json.documentBytes.count
            let count = rest.prefix(100).count { key in
                room -= key.utf8.count + 3
                return room >= 0
            }
            var batch = order
            batch.devices = Array(rest.prefix(max(count, 1)))
            let request = batch.json
            rest = rest.dropFirst(max(count, 1))
            var asked = config.status
            asked.forward = node
            let answer =
                config.controlSocket.isEmpty
                ? try StatusCommand.get("/fleet/orders", asked, posting: ["x-piko-order: \(DeviceProof.encode(request.documentBytes))"])
                : try askSocket(FleetRequest(node: node, order: request))
            reached += answer["reached"]?.allStrings ?? []
        }
        return reached
    }

    func nodesOfSocket() throws(CommandFailure) -> [(name: String, isReachable: Bool)] {
        let answer = FleetNodes(try askSocket(FleetRequest(page: "0", listsNodes: true)))
        // Without shared settings, the socket speaks for its own node only.
        guard let live = answer.live else { return [("local", true)] }
        if !config.status.forward.isEmpty { return [(config.status.forward, true)] }
        return live.map { ($0, true) } + (answer.unreachable ?? []).map { ($0, false) }
    }

    private func askSocket(_ question: FleetRequest) throws(CommandFailure) -> JSONValue {
        let request = question.json.updating([JSONMember("command", .string("devices"))] + ControlCommand.author)
        func parse(_ bytes: [UInt8]) throws(CommandFailure) -> JSONValue {
            guard let value = try? JSONValue.parse(bytes.span, bytesMax: Questioner.answerBytesMax) else {
                throw CommandFailure("the answer is not JSON; is this a server's control socket?")
            }
            if let error = value["error"]?.string { throw CommandFailure(error) }
            return value
        }
        func ask() throws(CommandFailure) -> JSONValue {
            let answer = try parse(try Questioner().ask(request.documentBytes + [UInt8(ascii: "\n")], at: config.controlSocket))
            return try parse(Array(FleetAnswer(answer).body.utf8))
        }
        // A node that is being handed over refuses orders and closes its connections. The next connection waits for the new program.
        if let answer = try? ask() { return answer }
        usleep(200_000)
        return try ask()
    }
}
