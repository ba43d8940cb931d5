// Which of the users' endpoints are online, and when each user was last seen. This needs no records: every node sees all endpoints, and a
// node that admits a user's client tells the others. A node that is down misses that.

import PikoBase
import PikoControl
import PikoFeatureSeam
import PikoJSON
import PikoOwners
import PikoReactor
import PikoServerSettings

/// Samples the routing table, and keeps the times in `users-seen.json`.
final class UserPresence: NodeFeature {
    /// By user, in seconds since 1970.
    private(set) var seen: [UInt64: UInt64] = [:]
    /// When some node last announced a visit of each user, in the same unit.
    private var visited: [UInt64: UInt64] = [:]
    private let loop: Loop
    private let registry: Registry
    private let table: OwnerTable
    private let file: StateFile
    private var index: (version: UInt64, endpoints: [String: Set<String>])?
    private var nextSave = Instant(nanoseconds: 0)
    private lazy var timer = CallbackTimer(loop) { [unowned self] in sample() }
    private let calls: NodeCalls
    /// Users with a client here, of which the other nodes have not heard yet.
    private var untold: Set<UInt64> = []
    private lazy var teller = CallbackTimer(loop) { [unowned self] in tellOtherNodes() }

    private static let service = "users-seen"
    private static let tellAfter = Duration.seconds(3)
    /// In seconds. A visit is reported far more often.
    private static let precision: UInt64 = 60
    /// Covers `precision`, the wait for the next report, and `tellAfter`.
    private static let visitTime: UInt64 = 75
    private static let sampleEvery = Duration.seconds(60)
    private static let saveEvery = Duration.seconds(900)

    init(_ parts: NodeParts, registry: Registry, table: OwnerTable) {
        (loop, self.registry, self.table) = (parts.loop, registry, table)
        calls = parts.calls
        file = StateFile(StateFormat(name: "users-seen.json"), in: parts.state)
        file.contents = { [unowned self] in
            let rows = seen.filter { !table.index.ended.contains($0.key) }.map { "\(String($0.key, radix: 16)) \($0.value)" }
            return seen.isEmpty ? nil : JSONValue(strings: rows.sorted()).documentBytes
        }
        file.merge = { [unowned self] bytes in
            guard let rows = try? JSONValue.parse(bytes.span, bytesMax: bytes.count) else {
                return .incomplete("the times when users were last online can't be read")
            }
            for words in rows.allStrings.map({ $0.parts(between: " ") }) {
                guard words.count == 2, let id = UInt64(words[0], radix: 16), let time = UInt32(words[1]) else { continue }
                seen[id] = max(seen[id] ?? 0, UInt64(time))
            }
            return .blank
        }
    }

    private var online: [String: Set<String>] {
        if let index, index.version == registry.routes.lastVersion { return index.endpoints }
        var endpoints: [String: Set<String>] = [:]
        for name in registry.routes.localCounts.map(\.endpoint) + registry.routes.remote.endpoints {
            if let word = OwnerName.firstWord(of: name) { endpoints[word, default: []].insert(name) }
        }
        index = (registry.routes.lastVersion, endpoints)
        return endpoints
    }

    /// The endpoints with this first word that have an agent at any node.
    func endpoints(startingWith word: String) -> [String] { (online[word] ?? []).sorted() }

    /// Whether the user has an open visit at any node, to within a minute.
    func isVisiting(_ user: UInt64) -> Bool { (visited[user] ?? 0) + Self.visitTime > StateFolder.now }

    func start() {
        calls.serve(Self.service) { [unowned self] request, _, reply in
            for user in String(decoding: request, as: UTF8.self).parts(between: " ").compactMap({ UInt64($0) }) { note(user) }
            reply([])
        }
        file.refresh()
        timer.schedule(after: Self.sampleEvery)
    }

    func stop() {
        nextSave = loop.now
        sample()
        timer.cancel()
        teller.cancel()
    }

    func receive(_ request: FeatureRequest, from process: WorkerProcess) {
        guard case .visits(let reports) = request else { return }
        for name in Set(reports.compactMap(\.user)) {
            guard let user = table.index.users(named: name).first, (visited[user.id] ?? 0) + Self.precision <= StateFolder.now else {
                continue
            }
            note(user.id)
            untold.insert(user.id)
        }
        if !untold.isEmpty, !teller.isScheduled { teller.schedule(after: Self.tellAfter) }
    }

    private func tellOtherNodes() {
        let users = exchange(&untold, with: []).map { "\($0)" }.joined(separator: " ")
        for node in calls.cluster()?.activeNodes ?? [] { calls.call(node, Self.service, Array(users.utf8)) { _ in } }
    }

    private func note(_ user: UInt64) {
        guard table.index.users[user] != nil else { return }
        seen[user] = StateFolder.now
        visited[user] = StateFolder.now
    }

    func tunnelUnregistered(_ tunnel: UInt64, endpoint: String, at process: WorkerProcess) {
        if !table.index.users.isEmpty, let word = OwnerName.firstWord(of: endpoint) { note(word) }
    }

    private func note(_ name: String) {
        if let user = table.index.users(named: name).first { seen[user.id] = StateFolder.now }
    }

    private func sample() {
        timer.schedule(after: Self.sampleEvery)
        visited = visited.filter { isVisiting($0.key) }
        if table.index.users.isEmpty { return }
        for word in online.keys { note(word) }
        guard loop.now >= nextSave else { return }
        nextSave = loop.now + Self.saveEvery
        file.save()
    }
}
