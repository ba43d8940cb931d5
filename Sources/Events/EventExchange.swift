// Connects the nodes' tables, and chooses the recorder: the live node with the lowest ID.
//
// The others send it what only they see, and it sends them its events and conditions. A new recorder first pulls every node's table.
// A cluster without traffic or problems makes no calls. Each call costs a TLS handshake, so news for all nodes waits for `release`.

import PikoBase
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoReactor
import PikoRecords
import PikoText

/// Sends lines of news. Each starts with a byte for its kind, and nodes skip the kinds that they don't know.
final class EventExchange {
    enum News: UInt8 {
        case condition = 0x63
        /// A sample about a dead service that has agents at other nodes too.
        case partlyDown = 0x64
        case event = 0x65
        case agentEnd = 0x67
        case problem = 0x70
        case deviceRemoved = 0x72
        case sample = 0x73
        /// The receiver has missed news, and should pull the sender's table.
        case gap = 0x21
        /// Another line and its sender, which can't reach the recorder itself.
        case forwarded = 0x66

        /// Whether it is for the recorder. No pull makes up for its loss.
        var isReport: Bool {
            switch self {
            case .partlyDown, .agentEnd, .problem, .deviceRemoved, .sample, .forwarded: true
            case .condition, .event, .gap: false
            }
        }
    }

    private struct Peer {
        var backlog: ArraySlice<[UInt8]> = []
        /// Whether the backlog leaves with the next flush.
        var isDue = false
        var isSending = false
        var isPulling = false
        var needsPull = false
        var hasGap = false
    }

    /// Gets each line with its newline.
    var received: (News, _ line: ArraySlice<UInt8>, _ node: String) -> Void = { _, _, _ in }
    /// Whether this node is posting a message. The next recorder must hear how that has ended.
    var isPosting: () -> Bool = { false }
    private(set) var recorder = ""
    private(set) var dropped: UInt64 = 0
    private let parts: any FeatureParts
    private let conditions: ConditionTable
    private var peers: [String: Peer] = [:]
    private var chosenAt = Instant(nanoseconds: 0)
    private var hasSettled = false

    private static let newsCall = "events-news"
    private static let tableCall = "events-book"
    private static let linesPerCall = 500
    private static let backlogMax = 8_000
    /// The previous recorder gets this long to notice.
    private static let handoverTime = Duration.seconds(2)
    private static let pullTimeMax = Duration.seconds(20)

    init(_ parts: any FeatureParts, conditions: ConditionTable) {
        self.parts = parts
        self.conditions = conditions
    }

    func start() {
        parts.calls.serve(Self.newsCall) { [unowned self] request, node, reply in
            take(request, from: node)
            reply([])
            send(to: recorder)
        }
        parts.calls.serve(Self.tableCall) { [unowned self] request, _, reply in reply(page(JSONValue(document: request) ?? .null)) }
    }

    var isChosen: Bool { recorder == parts.records.nodeID }
    var hasAllTables: Bool { !parts.records.isCatchingUp && !peers.values.contains { $0.needsPull || $0.isPulling } }
    var isBusy: Bool { peers.values.contains { $0.isSending || $0.isDue } }

    /// Whether this node is chosen, and knows what the previous recorder knew.
    var isRecorder: Bool {
        guard isChosen, !hasSettled else { return isChosen }
        let waited = parts.loop.now - chosenAt
        let isAlone = parts.records.roster.others.isEmpty
        hasSettled = waited >= (!hasAllTables ? Self.pullTimeMax : isAlone ? .zero : Self.handoverTime)
        return hasSettled
    }

    /// `anew`: this node has stood still, so the others may have gone on without it.
    func choose(anew: Bool = false) {
        let current = Set(parts.records.peers)
        let first = min(current.min() ?? parts.records.nodeID, parts.records.nodeID)
        let hasChanged = exchange(&recorder, with: first) != first || anew
        let joined = current.subtracting(peers.keys)
        let lost = peers.filter { !current.contains($0.key) }
        peers = peers.filter { current.contains($0.key) }
        for node in joined { peers[node] = Peer() }
        defer { for (node, peer) in lost { reroute(peer.backlog, avoiding: node) } }
        guard hasChanged || !joined.isEmpty else { return }
        chosenAt = parts.loop.now
        hasSettled = false
        for node in hasChanged ? current : joined where isChosen || node == recorder {
            peers[node]?.needsPull = true
            peers[node]?.hasGap = conditions.count > 0
        }
        retry()
    }

    // MARK: Sending

    static func line(_ kind: News, _ json: JSONValue) -> [UInt8] { [kind.rawValue] + json.documentBytes + [CheckedLine.newline] }

    func tellAll(_ line: @autoclosure () -> [UInt8]) {
        if peers.isEmpty { return }
        let line = line()
        for node in Array(peers.keys) { queue(line, for: node, canWait: true) }
    }

    /// Lets all waiting news leave with the next flush.
    func release() {
        for (node, peer) in peers where !peer.backlog.isEmpty { peers[node]?.isDue = true }
    }

    func tellRecorder(_ line: [UInt8]) {
        if isChosen { take(line, from: recorder) } else { queue(line, for: recorder) }
    }

    private func queue(_ line: [UInt8], for node: String, canWait: Bool = false) {
        let waiting = peers[node]?.backlog.count ?? 0
        if !canWait || waiting >= Self.linesPerCall { peers[node]?.isDue = true }
        if waiting < Self.backlogMax {
            peers[node]?.backlog.append(line)
        } else {
            peers[node]?.hasGap = true
            dropped += 1
        }
    }

    func flush() { for node in Array(peers.keys) { send(to: node) } }

    /// Repairs what failed calls have left behind. Call it every few seconds.
    func retry() {
        for (node, peer) in peers {
            if peer.needsPull, !peer.isPulling { pull(from: node) }
            guard peer.hasGap, !peer.isDue else { continue }
            peers[node]?.hasGap = false
            queue(Self.line(.gap, .null), for: node)
        }
        flush()
    }

    private func send(to node: String) {
        guard let peer = peers[node], !peer.isSending, peer.isDue else { return }
        let lines = peer.backlog.prefix(Self.linesPerCall)
        peers[node]?.backlog = lines.count == peer.backlog.count ? [] : peer.backlog.dropFirst(lines.count)
        peers[node]?.isDue = lines.count < peer.backlog.count
        peers[node]?.isSending = true
        parts.calls.callWithRetries(node, Self.newsCall, lines.reduce(into: []) { $0 += $1 }) { [unowned self] result in
            peers[node]?.isSending = false
            guard case .failure = result else { return send(to: node) }
            peers[node]?.hasGap = true
            // The waiting reports would only fail in their turn.
            let waiting = peers[node]?.backlog ?? []
            let hasDetour = peers.count > 1
            if hasDetour { peers[node]?.backlog.removeAll(where: Self.isReport) }
            reroute(hasDetour ? lines + waiting : lines, avoiding: node)
        }
    }

    private static func wrap(_ report: [UInt8], from node: String) -> [UInt8] {
        line(.forwarded, JSONValue(fields: ["from": .string(node), "line": .string(String(decoding: report, as: UTF8.self))]))
    }

    private static func isReport(_ line: [UInt8]) -> Bool { line.first.flatMap(News.init)?.isReport == true }

    /// Sends the reports among these lines to the next recorder, or to the same one through a third node.
    private func reroute(_ lines: ArraySlice<[UInt8]>, avoiding node: String) {
        let reports = lines.filter(Self.isReport)
        if reports.isEmpty { return }
        if node != recorder {
            for line in reports { tellRecorder(line) }
            send(to: recorder)
        } else if let third = peers.keys.filter({ $0 != node }).randomElement() {
            // A report takes one detour at most.
            for line in reports where line.first != News.forwarded.rawValue {
                queue(Self.wrap(line, from: parts.records.nodeID), for: third)
            }
            send(to: third)
        }
    }

    // MARK: Receiving

    private func take(_ bytes: [UInt8], from node: String) {
        for line in CheckedLine.ranges(in: bytes) where !line.isEmpty && line.upperBound < bytes.count {
            guard let kind = News(rawValue: bytes[line.lowerBound]) else { continue }
            let body = bytes[(line.lowerBound + 1)...line.upperBound]
            switch kind {
            case .gap: peers[node]?.needsPull = true
            case .forwarded: takeForwarded(JSONValue(document: Array(body)) ?? .null)
            case .sample where !isChosen: tellRecorder(Self.wrap([kind.rawValue] + Array(body), from: node))
            default: received(kind, body, node)
            }
        }
    }

    /// A node's recorder has a lower ID than the node, so no report circles.
    private func takeForwarded(_ json: JSONValue) {
        let line = Array(json.text("line").utf8)
        guard Self.isReport(line), line.first != News.forwarded.rawValue else { return }
        if isChosen { return take(line, from: json.text("from")) }
        tellRecorder(Self.line(.forwarded, json))
    }

    /// The first byte of an answer is the number of pages. An empty answer means "ask again".
    private func page(_ request: JSONValue) -> [UInt8] {
        if isPosting() { return [] }
        let count = UInt8(clamping: request.number("pages") > 0 ? Int(request.number("pages")) : conditions.count / 1_000 + 1)
        let number = UInt64(request.number("page"))
        var answer = [count]
        for table in conditions.tables.values {
            for (key, condition) in table where FNV.hash64(key.subject.utf8) % UInt64(count) == number {
                answer += Self.line(.condition, condition.json(key))
            }
        }
        return answer
    }

    private func pull(from node: String, page: UInt8 = 0, of count: UInt8 = 0) {
        if page == 0 { peers[node]?.needsPull = false }
        peers[node]?.isPulling = true
        let request = JSONValue(fields: ["page": .count(page), "pages": .count(count)])
        parts.calls.callWithRetries(node, Self.tableCall, request.documentBytes) { [unowned self] result in
            peers[node]?.isPulling = false
            guard let answer = try? result.get(), let count = answer.first else {
                peers[node]?.needsPull = true
                return
            }
            take(Array(answer.dropFirst()), from: node)
            if page + 1 < count { pull(from: node, page: page + 1, of: count) }
        }
    }
}
