// Decides when an endpoint that has an agent is failing or slow, from the samples of all nodes. Does no I/O.

import PikoBase
import PikoDocuments
import PikoHelperJobs
import PikoTelemetry

/// Only the recorder feeds it.
final class ServiceWatch {
    private struct Round {
        var time: UnixTime
        var sample: TrafficSample
        var isReportedDown: Bool

        /// A guard's 503 has no cause, and is no failure of the endpoint.
        var failures: UInt64 { sample.cause == nil ? 0 : sample.failures }
        var isOfPath: Bool { sample.cause == .nodeUnreachable }
        var isBad: Bool { isReportedDown || FailureLevel(shareOf: failures, in: sample.requests) == .severe }
    }

    private struct Track {
        /// The last minute's rounds with traffic.
        var rounds: [Round] = []
        /// In milliseconds.
        var usual: Double?
        var lastUse: UnixTime
        var lastBad: UnixTime
        /// When all agents last reported that the service is down.
        var lastReport: UnixTime?
    }

    private let conditions: ConditionTable
    private let facts: any EndpointDirectory
    private var arrived: [ExactName: TrafficSample] = [:]
    private var reports = DownReports()
    private var tracks: [ExactName: Track] = [:]
    private(set) var dropped: UInt64 = 0

    static let window = Duration.seconds(60)
    /// A service has recovered if it has answered, and has not failed for this long.
    private static let calmTime = Duration.seconds(14)
    /// Without any request, nobody knows. The trouble then counts as over after this time.
    private static let idleTime = Duration.seconds(900)
    /// An agent repeats a bad report sooner, also after its session has moved to a worker that has not heard it.
    private static let reportTime = Duration.seconds(29)
    /// A service that only restarts is reported in fewer rounds.
    private static let reportedRoundsMin = 3
    /// A failover fails its requests all at once. A bad path goes on failing them.
    private static let pathRoundsMin = 2
    private static let requestsMin: UInt64 = 3
    private static let tracksMax = 3_000

    init(_ conditions: ConditionTable, facts: any EndpointDirectory) {
        self.conditions = conditions
        self.facts = facts
    }

    /// `node` had the visitors.
    func add(_ sample: TrafficSample, of endpoint: String, from node: String) {
        // These belong to an outage, or the agent was only moving.
        if sample.cause == .noAgent { return }
        var sample = sample
        if sample.cause == .nodeUnreachable {
            if conditions.isOpen(.outage, endpoint) { return }
            if sample.paths.isEmpty { sample.paths = FailedPaths(sources: [node], targets: holders(of: endpoint).subtracting([node])) }
            if sample.paths.targets.isEmpty { return }
        }
        if arrived.count < Self.tracksMax { arrived[endpoint, default: TrafficSample()].add(sample) } else { dropped += 1 }
    }

    private func holders(of endpoint: String) -> Set<String> {
        if case .stranded(let node) = facts.presence(of: endpoint) { return [node] }
        return Set(facts.nodes(of: endpoint))
    }

    /// Returns the failures between nodes that have no event yet, for the next recorder. A flapping path may change the recorder every
    /// few seconds, and none would see enough of them.
    func handOver(at now: UnixTime) -> [ExactName: TrafficSample] {
        var samples = exchange(&arrived, with: [:])
        for (name, track) in tracks where track.rounds.contains(where: \.isOfPath) {
            if conditions.isOpen(.failing, name.text) || conditions.isOpen(.outage, name.text) { continue }
            let rounds = unexplainedRounds(of: name.text, track).filter { now - $0.time < Self.window }
            samples[name, default: TrafficSample()].add(Self.sum(rounds))
            tracks[name]?.rounds = []
        }
        return samples.filter { $0.value.cause == .nodeUnreachable }
    }

    /// All agents of the endpoint at that node say that their service is down.
    func noteDown(_ endpoint: String, cause: FailureCause, from node: String, at now: UnixTime) {
        guard reports.count < Self.tracksMax else { return dropped += 1 }
        reports.note(DownReports.Report(cause: cause, time: now), of: endpoint, from: node)
    }

    /// Ends a round. Call it every few seconds.
    func review(at now: UnixTime) {
        var samples = exchange(&arrived, with: [:])
        let down = reports.unanimous(at: now, nodes: facts.nodes(of:))
        for (name, report) in down { samples[name, default: TrafficSample()].add(TrafficSample(cause: report.cause)) }
        let troubled = (conditions.openKeys(.failing) + conditions.openKeys(.slow)).map { ExactName($0.subject) }
        let keptTime = tracks.count < Self.tracksMax ? Duration.days(1) : Self.idleTime * 2
        tracks = tracks.filter { now - $0.value.lastUse < keptTime }
        for name in Set(troubled).union(samples.keys) {
            guard tracks[name] != nil || tracks.count < Self.tracksMax else {
                dropped += 1
                continue
            }
            var track = tracks[name] ?? Track(lastUse: now, lastBad: now)
            while let oldest = track.rounds.first, now - oldest.time >= Self.window {
                track.rounds.removeFirst()
                if !conditions.isOpen(.slow, name.text) { Self.learn(oldest.sample, &track) }
            }
            if let sample = samples[name] {
                let round = Round(time: now, sample: sample, isReportedDown: down[name] != nil)
                track.rounds.append(round)
                track.lastUse = now
                if round.isBad { track.lastBad = now }
                if round.isReportedDown { track.lastReport = now }
                if track.usual == nil, !conditions.isOpen(.slow, name.text) { Self.learn(sample, &track) }
            }
            tracks[name] = track
            judgeFailures(of: name.text, track, added: samples[name]?.failures ?? 0, at: now)
            judgeSpeed(of: name.text, track, at: now)
        }
    }

    private static func learn(_ sample: TrafficSample, _ track: inout Track) {
        guard sample.failures == 0, sample.requests > 0 else { return }
        let mean = Double(sample.milliseconds) / Double(sample.requests)
        track.usual = track.usual.map { $0 + (mean - $0) / 100 } ?? mean
    }

    private static func sum(_ rounds: [Round]) -> TrafficSample { rounds.reduce(into: TrafficSample()) { $0.add($1.sample) } }

    private func judgeFailures(of endpoint: String, _ track: Track, added: UInt64, at now: UnixTime) {
        let key = Condition.Key(.failing, endpoint)
        guard let state = conditions[key], state.isOpen else { return noticeFailures(key, track, at: now) }
        conditions.update(key, at: now) { $0.failedRequests &+= added }
        let outage = conditions[Condition.Key(.outage, endpoint)]
        if let outage, outage.isOpen {
            // A receiver that has heard of it must not hear that all is well.
            if state.alert == .quiet {
                conditions.close(key, since: outage.since - .milliseconds(1), at: now, note: "then it went offline")
            }
        } else if facts.presence(of: endpoint) != .present {
            // Without an agent, silence says nothing.
            return
        } else if track.lastBad < now, Self.restsOnReports(state, track) {
            guard now - track.lastBad >= Self.reportTime else { return }
            conditions.close(key, since: track.lastBad, at: now, note: "an agent reaches the service again")
        } else if now - track.lastBad >= Self.calmTime, let good = track.rounds.first(where: { $0.time > track.lastBad }) {
            conditions.close(key, since: good.time, at: now)
        } else if now - track.lastUse >= Self.idleTime {
            conditions.close(key, since: track.lastUse, at: now, note: "no request has come since")
        } else if let last = track.rounds.last, last.isBad, last.time - state.since >= OutageWatch.alertAfter {
            if deservesAlert(track, last: last), facts.isWatchedByWebhook(endpoint) { conditions.raise(key, at: now) }
        }
    }

    private func deservesAlert(_ track: Track, last: Round) -> Bool {
        if last.isReportedDown { return true }
        // A node's problem sends one alert for all of its endpoints.
        if last.isOfPath { return !last.sample.paths.targets.contains(where: hasProblem) }
        // Any visitor may find a page that answers with 500, so that alone sends no message.
        let minute = Self.sum(track.rounds)
        return minute.failures >= minute.requests / 2 && last.sample.cause != .serviceError
    }

    private func hasProblem(node: String) -> Bool {
        conditions[Condition.Key(.problem, node, Problem.Kind.nodeLost.rawValue)]?.isOpen == true
    }

    /// Whether the agents' reports explain the latest trouble. Otherwise only requests can show its end.
    private static func restsOnReports(_ state: Condition, _ track: Track) -> Bool {
        // Another recorder may have heard the reports.
        guard let lastReport = track.lastReport else { return state.failedRequests == 0 }
        return track.lastBad - lastReport < calmTime
    }

    /// Leaves out the rounds that an earlier event covers, and failures on the way to a node that the agent has left since.
    private func unexplainedRounds(of endpoint: String, _ track: Track) -> [Round] {
        let ends = [Condition.Topic.failing, .outage].compactMap { conditions[Condition.Key($0, endpoint)]?.since }
        let lastEnd = ends.max() ?? UnixTime.zero
        return track.rounds.filter { round in
            guard round.time > lastEnd else { return false }
            return !round.isOfPath || round.sample.paths.targets.isSubset(of: holders(of: endpoint))
        }
    }

    private func noticeFailures(_ key: Condition.Key, _ track: Track, at now: UnixTime) {
        var minute = unexplainedRounds(of: key.subject, track)
        if minute.count(where: \.isOfPath) < Self.pathRoundsMin { minute.removeAll(where: \.isOfPath) }
        let bad = minute.filter(\.isBad)
        let total = Self.sum(bad)
        guard let first = bad.first, let cause = total.cause, facts.presence(of: key.subject) == .present else { return }
        let level = FailureLevel(
            failures: minute.reduce(0) { $0 &+ $1.failures }, requests: Self.sum(minute).requests,
            isReportedDown: minute.count(where: \.isReportedDown) >= Self.reportedRoundsMin)
        guard level == .severe else { return }
        let count = total.failures > 0 ? "; " + ConditionTable.phrase(failed: total.failures) : ""
        let reason = cause == .nodeUnreachable ? total.paths.text : "\(cause.text)"
        var state = Condition(share: facts.share(of: key.subject), cause: "\(cause.name)", text: reason + count, since: first.time)
        state.failedRequests = total.failures
        conditions.begin(key, state, at: now)
    }

    private func judgeSpeed(of endpoint: String, _ track: Track, at now: UnixTime) {
        let key = Condition.Key(.slow, endpoint)
        let isOpen = conditions.isOpen(.slow, endpoint)
        let lastEnd = isOpen ? UnixTime.zero : conditions[key]?.since ?? UnixTime.zero
        let rounds = track.rounds.filter { !$0.isBad && !$0.isOfPath && $0.time > lastEnd }
        let minute = Self.sum(rounds)
        let mean = Double(minute.milliseconds) / Double(max(minute.requests, 1))
        let bound = max(1_000, 4 * (track.usual ?? 0))
        if isOpen {
            if let outage = conditions[Condition.Key(.outage, endpoint)], outage.isOpen {
                conditions.close(key, since: outage.since - .milliseconds(1), at: now, note: "then it went offline")
            } else if minute.requests > 0, mean < bound * 0.8 {
                conditions.close(key, since: now, at: now, note: "\(Self.text(milliseconds: mean)) to the first byte")
            } else if now - track.lastUse >= Self.idleTime {
                conditions.close(key, since: track.lastUse, at: now, note: "no request has come since")
            }
        } else if let usual = track.usual, minute.requests >= Self.requestsMin, mean > bound {
            let text = "\(Self.text(milliseconds: mean)) to the first byte, usually \(Self.text(milliseconds: usual))"
            conditions.begin(key, Condition(share: facts.share(of: endpoint), cause: "slow", text: text, since: now), at: now)
        }
    }

    private static func text(milliseconds: Double) -> String {
        let whole = Int(min(milliseconds, 1e12).rounded(.up))
        return whole < 1_000 ? "\(max(whole, 1)) ms" : "\(whole / 1_000).\(whole % 1_000 / 100) s"
    }
}
