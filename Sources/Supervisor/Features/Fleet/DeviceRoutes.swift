// /api/v1/devices: the inventories of all nodes as one list.
//
// A device can be offline at one node and online at another, so a list first merges an index of keys and states. It does that one
// inventory page at a time, which keeps every supervisor responsive. Then it fetches the facts of only the devices that it shows.

import PikoBase
import PikoControl
import PikoGossip
import PikoJSON

/// The routes of devices.
struct DeviceRoutes: APIResource {
    /// A list in the making.
    private struct Search {
        let request: APIRequest
        let query: ListQuery
        var nodes: [String]
        var missing: [String]
        var keys: [String] = []
        var total = 0

        mutating func lose(_ failures: [String: String]) {
            nodes.removeAll { failures[$0] != nil }
            missing += failures.keys
        }
    }

    private let index: ClusterQuestion
    private let facts: ClusterQuestion
    private let forgetting: ClusterQuestion

    init(_ parts: NodeParts, _ inventory: InventoryStore, cluster: @escaping () -> Cluster?) {
        index = ClusterQuestion("device-index", parts, cluster: cluster) { question in
            guard let query = try? ListQuery(["search": question.text("search")]) else { return [] }
            return DeviceList.index(inventory.entries(onPage: Int(question.number("page"))), tenant: question["tenant"]?.string, query)
        }
        facts = ClusterQuestion("device-facts", parts, cluster: cluster) { question in
            let keys = question["keys"]?.allStrings ?? []
            return JSONValue.array(keys.map { inventory[$0].map(DeviceList.facts) ?? .null }).documentBytes
        }
        forgetting = ClusterQuestion("device-forget", parts, cluster: cluster) { question in
            guard inventory.isRunning else { return Array("it is being upgraded".utf8) }
            let key = question.text("key")
            return Array(((inventory.forget(key) ? inventory.saveNow([key]) : nil) ?? "").utf8)
        }
    }

    var routes: [APIRoute] {
        [
            APIRoute(get: "devices", for: .visitor) { request in
                let query = try ListQuery(request.target.query, states: DeviceList.states, others: ["tenant"])
                scan(page: 0, Search(request: request, query: query, nodes: index.liveNodes, missing: index.nodes(.unreachable)))
            },
            APIRoute(get: "devices/*", for: .visitor) { request in find(request) { _, device in request.reply(APIAnswer(device)) } },
            APIRoute("DELETE", "devices/*", action: "device.forget") { request in find(request) { forget($0, $1, request) } },
        ]
    }

    private func scan(page: Int, _ search: Search) {
        guard page < InventoryPages.count else { return finish(search) }
        let question = JSONValue(fields: [
            "page": .count(page), "search": .string(search.query.search), "tenant": .text(search.request.target.query["tenant"]),
        ])
        index.ask(question, of: search.nodes) { answers, failures in
            var next = search
            let keys = DeviceList.keys(in: Array(answers.values), state: search.query.state)
            next.lose(failures)
            next.total += keys.count
            next.keys = search.query.select(search.keys + keys) { $0 }
            scan(page: page + 1, next)
        }
    }

    private func finish(_ search: Search) {
        fetch(search.keys, from: search.nodes) { devices, failures in
            let page = search.query.page(search.keys, total: search.total, key: { $0 }, json: { devices[$0] })
            let missing = JSONValue(strings: (search.missing + failures.keys).sorted())
            search.request.reply(APIAnswer(page.updating(fields: ["missing_nodes": missing])))
        }
    }

    private func fetch(_ keys: [String], from nodes: [String], done: @escaping ([String: JSONValue], [String: String]) -> Void) {
        facts.ask(JSONValue(fields: ["keys": JSONValue(strings: keys)]), of: nodes) { answers, failures in
            var found: [String: [(node: String, facts: JSONValue)]] = [:]
            for (node, bytes) in answers.sorted(by: { $0.key < $1.key }) {
                let list = (try? JSONValue.parse(bytes.span, bytesMax: .max))?.array ?? []
                for (key, facts) in zip(keys, list) where facts != .null { found[key, default: []].append((node, facts)) }
            }
            done(found.compactMapValues(DeviceList.merged), failures)
        }
    }

    private func find(_ request: APIRequest, found: @escaping (_ key: String, JSONValue) -> Void) {
        let tenant = request.target.query["tenant"] ?? ""
        let key = VisibleText.escaping((tenant.isEmpty ? "" : tenant + "/") + request.name)
        fetch([key], from: facts.liveNodes) { devices, _ in
            guard let device = devices[key] else { return request.reply(APIAnswer(APIError(404, "no device is called \(key)"))) }
            found(key, device)
        }
    }

    private func forget(_ key: String, _ device: JSONValue, _ request: APIRequest) {
        guard device.text("state") == "offline" else {
            return request.reply(APIAnswer(APIError(409, "\(key) is online; stop or revoke it first")))
        }
        forgetting.ask(JSONValue(fields: ["key": .string(key)]), of: facts.liveNodes + facts.nodes(.unreachable)) { answers, failures in
            let problems = answers.filter { !$0.value.isEmpty }.mapValues { String(decoding: $0, as: UTF8.self) }
            var answer = APIAnswer(.object([]), detail: key)
            answer.arrived(
                at: answers.filter(\.value.isEmpty).keys.sorted(),
                failure: (failures.first ?? problems.first).map { "node \($0.key) may still list it: \($0.value)" })
            request.reply(answer)
        }
    }
}
