// /api/v1/devices: the inventories of all nodes as one list.
//
// A device can be offline at one node and online at another, so a list first merges an index of keys and states. It does that one
// inventory page at a time, which keeps every supervisor responsive. Then it fetches the facts of only the devices that it shows.

import PikoBase
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoGossip
import PikoJSON
import PikoOwners
import PikoServerSettings

struct DeviceOperations: OperationSource, AgentDirectory {
    /// A list in the making.
    private struct Search {
        let call: Call<NoInput, Page<DeviceDocument>>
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
    private let holder: ClusterQuestion
    private let tenants: ClusterQuestion
    private let unsaved: ClusterQuestion
    private let aliases: AliasRecords

    private static let unsavedMax = 100

    init(_ parts: NodeParts, _ inventory: InventoryStore, cluster: @escaping () -> Cluster?) {
        aliases = inventory.aliases
        index = ClusterQuestion("device-index", parts, cluster: cluster) { question in
            guard let query = try? ListQuery(["search": question.text("search")]) else { return [] }
            let entries = inventory.entries(onPage: Int(question.number("page")))
            return DeviceList.index(
                entries, tenant: question["tenant"]?.string, query, revoked: inventory.owners.isRevoked, alias: inventory.aliases.alias)
        }
        facts = ClusterQuestion("device-facts", parts, cluster: cluster) { question in
            let keys = question["keys"]?.allStrings ?? []
            let views = keys.map { key in inventory[key].map { DeviceList.facts($0, isRevoked: inventory.owners.isRevoked(key, $0)) } }
            return JSONValue.array(views.map { $0 ?? .null }).documentBytes
        }
        forgetting = ClusterQuestion("device-forget", parts, cluster: cluster) { question, reply in
            guard inventory.isRunning else { return reply(Array("it is being upgraded".utf8)) }
            let key = question.text("key")
            guard inventory.forget(key) else { return reply([]) }
            inventory.save(pagesOf: [key]) { failure in reply(Array((failure ?? "").utf8)) }
        }
        holder = ClusterQuestion("device-holder", parts, cluster: cluster) { question in
            guard let entry = Revocation(recordName: question.text("revocation")) else { return [] }
            let isKnown = (0..<InventoryPages.count).contains { DeviceList.hasAgent(lockedOutBy: entry, in: inventory.entries(onPage: $0)) }
            return isKnown ? [1] : []
        }
        unsaved = ClusterQuestion("device-unsaved", parts, cluster: cluster) { question in
            guard let token = Revocation(recordName: question.text("token")) else { return [] }
            let found = (0..<InventoryPages.count).flatMap { DeviceList.unsaved(enrolledWith: token, in: inventory.entries(onPage: $0)) }
            return JSONValue(fields: ["devices": JSONValue(strings: Array(found.prefix(Self.unsavedMax)))]).documentBytes
        }
        tenants = ClusterQuestion("device-tenants", parts, cluster: cluster) { question in
            let suffix = "/" + question.text("name")
            let found = (0..<InventoryPages.count).flatMap {
                inventory.entries(onPage: $0).filter { $1.isEnrolled && $0.hasSuffix(suffix) }.keys
            }
            return JSONValue(fields: ["tenants": JSONValue(strings: found.map { NameSearch.tenant($0) })]).documentBytes
        }
    }

    var operations: [Operation] {
        let tenant = [Parameter("tenant")]
        return [
            Operation(
                "listDevices", .get("devices"), for: .visitor, parameters: ListQuery.parameters(DeviceState.self) + tenant,
                "List the devices and agents of all nodes.", run: list),
            Operation("getDevice", .get("devices/{name}"), for: .visitor, parameters: tenant, "Show a device.", run: show),
            Operation(
                "forgetDevice", .delete("devices/{name}"), audit: "device.forget", parameters: tenant,
                "Remove an offline device from the list. It can still connect.", run: forget),
        ]
    }

    /// A node that does not answer may know the agent.
    func findAgent(lockedOutBy entry: Revocation, _ done: @escaping (Bool) -> Void) {
        holder.ask(JSONValue(fields: ["revocation": .string(entry.recordName)]), of: holder.liveNodes) { answers, failures in
            done(!failures.isEmpty || answers.values.contains { !$0.isEmpty })
        }
    }

    func findUnsavedDevices(enrolledWith token: Revocation, _ done: @escaping ([String]) -> Void) {
        unsaved.ask(JSONValue(fields: ["token": .string(token.recordName)]), of: unsaved.liveNodes) { answers, _ in
            done(Set(answers.values.flatMap { JSONValue(document: $0)?["devices"]?.allStrings ?? [] }).sorted())
        }
    }

    func findTenants(withDevice name: String, _ done: @escaping ([String]) -> Void) {
        tenants.ask(JSONValue(fields: ["name": .string(name)]), of: tenants.liveNodes) { answers, _ in
            done(answers.values.flatMap { JSONValue(document: $0)?["tenants"]?.allStrings ?? [] }.sorted())
        }
    }

    /// The keys of the devices with this name or alias, which may have its tenant in front.
    func findDevices(called name: String, _ done: @escaping ([String]) -> Void) {
        guard DeviceAlias.hasDeviceID(name) else { return done(aliases.devices(called: name).sorted()) }
        fetch([name], from: facts.liveNodes) { exact, _ in
            if name.contains("/") { return done(Array(exact.keys)) }
            findTenants(withDevice: name) { done(Array(exact.keys) + Set($0).sorted().map { "\($0)/\(name)" }) }
        }
    }

    private func list(_ call: Call<NoInput, Page<DeviceDocument>>) throws {
        let query = try ListQuery(call.query, states: DeviceState.words, others: ["tenant"])
        scan(page: 0, Search(call: call, query: query, nodes: index.liveNodes, missing: index.nodes(.unreachable)))
    }

    private func show(_ call: Call<NoInput, DeviceDocument>) { find(call) { _, device in call.reply(device) } }

    private func forget(_ call: Call<NoInput, DoneDocument>) { find(call) { forgetEverywhere($0, $1, call) } }

    private func scan(page: Int, _ search: Search) {
        guard page < InventoryPages.count else { return finish(search) }
        let question = JSONValue(fields: [
            "page": .count(page), "search": .string(search.query.search), "tenant": .text(search.call.query["tenant"]),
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
            var page = search.query.page(search.keys, total: search.total, key: { $0 }, document: { devices[$0] })
            page.missingNodes = (search.missing + failures.keys).sorted()
            search.call.reply(page)
        }
    }

    private func fetch(_ keys: [String], from nodes: [String], done: @escaping ([String: DeviceDocument], [String: String]) -> Void) {
        facts.ask(JSONValue(fields: ["keys": JSONValue(strings: keys)]), of: nodes) { answers, failures in
            var found: [String: DeviceView] = [:]
            for (node, bytes) in answers.sorted(by: { $0.key < $1.key }) {
                let list = (try? JSONValue.parse(bytes.span, bytesMax: .max))?.array ?? []
                for (key, facts) in zip(keys, list) where facts != .null {
                    var view = DeviceView(facts, node: node)
                    view.alias = aliases.alias(of: key)
                    found[key, default: view].merge(view)
                }
            }
            done(found.mapValues(DeviceDocument.init(view:)), failures)
        }
    }

    /// The key of the device whose name or alias is in the call's path.
    func key<Input, Answer>(in call: Call<Input, Answer>) -> String {
        let tenant = call.query["tenant"] ?? ""
        let name = VisibleText.escaping((tenant.isEmpty ? "" : tenant + "/") + call.name)
        return aliases.index.device(called: name) ?? name
    }

    func find<Input, Answer>(_ call: Call<Input, Answer>, found: @escaping (_ key: String, DeviceDocument) -> Void) {
        let key = key(in: call)
        fetch([key], from: facts.liveNodes) { devices, _ in
            guard let device = devices[key] else { return call.refuse(Refusal(.unknown, "no device is called \(key)")) }
            found(key, device)
        }
    }

    private func forgetEverywhere(_ key: String, _ device: DeviceDocument, _ call: Call<NoInput, DoneDocument>) {
        guard !device.view.isOnline else { return call.refuse(Refusal(.conflict, "\(key) is online; stop or revoke it first")) }
        aliases.release([key])
        forgetting.ask(JSONValue(fields: ["key": .string(key)]), of: facts.liveNodes + facts.nodes(.unreachable)) { answers, failures in
            let problems = answers.filter { !$0.value.isEmpty }.mapValues { String(decoding: $0, as: UTF8.self) }
            let nodes = NodesDocument(
                confirmed: answers.filter(\.value.isEmpty).keys.sorted(),
                failure: (failures.first ?? problems.first).map { "node \($0.key) may still list it: \($0.value)" })
            call.reply(audit: AuditEntry(detail: key, subject: key), at: nodes)
        }
    }
}
