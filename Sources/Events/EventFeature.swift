// Events as a feature of the node: feeds the watches, and carries their results to the store, the other nodes and the webhook.
//
//     routes, counters, problems ─► watches ─► ConditionTable ─► EventStore, EventExchange, Outbox

import PikoBase
package import PikoControl
package import PikoDocuments
package import PikoFeatureSeam
import PikoFleet
import PikoHelperJobs
import PikoJSON
package import PikoMemory
import PikoOwners
import PikoReactor
import PikoServerSettings
package import PikoTelemetry

/// A tick reviews everything every few seconds. Steps do the work that changes cause, a batch at a time.
package final class EventFeature: NodeFeature, OperationSource {
    /// The supervisor's current problems.
    package var nodeProblems: [Problem] = []
    private let parts: any FeatureParts
    private let conditions: ConditionTable
    private let facts: NodeEndpointDirectory
    private let resolver: SubjectResolver
    private let store: EventStore
    private let visits: VisitHistory
    private let peers: EventExchange
    private let reporter: EventReporter
    private let outages: OutageWatch
    private let services: ServiceWatch
    private let removals: RemovalWatch
    private let history: ProblemHistory
    private let tokens: TokenWatch
    private let outbox: Outbox
    private let sender: WebhookSender
    private var sight = VantageWatch()
    private var flaps = FlapWatch()
    private var watched = WatchedTime()
    /// They wait until this node has all tables, because a change to an outdated one would win over the current one.
    private var samples: [(endpoint: String, sample: TrafficSample, node: String)] = []
    /// An upgrade waits until then for the last news to leave.
    private var lastNewsDeadline: Instant?
    private var isRunning = false
    private var isLeaving = false
    /// Whether events and conditions leave now. Otherwise they wait for the next tick.
    private var isSharing = false
    private var wasRecorder = false
    private var needsScan = false
    private var lastTick = Instant(nanoseconds: 0)
    private var saved = (version: 0, time: Instant(nanoseconds: 0))
    /// Ends the node's wait for its last news.
    private var farewell: (() -> Void)?
    private lazy var ticker: CallbackTimer = CallbackTimer(parts.loop) { [unowned self] in tick() }
    private lazy var stepper: CallbackTimer = CallbackTimer(parts.loop) { [unowned self] in step() }

    private static let tickEvery = Duration.seconds(5)
    private static let stepEvery = Duration.milliseconds(100)
    /// After a crash, up to this much time counts as unwatched.
    private static let saveEvery = Duration.seconds(600)
    /// A new message waits this long for the other nodes to have it. They go on with it if this node dies.
    private static let sharingTimeMax = Duration.seconds(1)
    private static let sharedPerStep = 400
    private static let samplesMax = 4_096

    /// `findDevices` gives the keys of the devices with a name or alias.
    package init(
        _ parts: any FeatureParts, owners: any FeatureOwners, claims: any FeatureClaims, traffic: TrafficRegion?, inquiries: Inquiries,
        findDevices: @escaping (_ name: String, _ done: @escaping ([String]) -> Void) -> Void
    ) {
        self.parts = parts
        resolver = SubjectResolver(parts: parts, owners: owners, findDevices: findDevices)
        conditions = ConditionTable()
        facts = NodeEndpointDirectory(parts, owners: owners, claims: claims)
        store = EventStore(.events, in: parts.state)
        visits = VisitHistory(parts, events: store)
        peers = EventExchange(parts, conditions: conditions)
        reporter = EventReporter(parts, traffic: traffic, inquiries: inquiries, peers: peers)
        outages = OutageWatch(conditions, facts: facts)
        services = ServiceWatch(conditions, facts: facts)
        removals = RemovalWatch(conditions, facts: facts)
        history = ProblemHistory(conditions, facts: facts)
        tokens = TokenWatch(conditions, facts: facts)
        outbox = Outbox(conditions)
        sender = WebhookSender(parts.loop, outbox: outbox) {
            // After `upgrade --binary`, the node's first folder may hold a version without this helper.
            var program = parts.helperProgram
            if let own = ProgramEnvironment.siblingPath("piko"), FileStamp(of: own) != nil { program.path = own }
            return program
        }

        outbox.isFlapping = outages.isFlapping
        outbox.isIgnored = facts.isIgnored
        peers.received = { [unowned self] in take($0, $1, from: $2) }
        peers.isPosting = { [sender] in sender.isSending }
        sender.delivered = { [unowned self] in share() }
        parts.routes.agentsChanged = { [unowned self] endpoint in
            outages.check(endpoint)
            stepSoon()
        }
        parts.deviceRemoved = { [unowned self] endpoint, lastServed in
            guard !conditions.isRevoked(endpoint), facts.presence(of: endpoint) != .present else { return }
            let news = JSONValue(fields: ["endpoint": endpoint.json, "served": lastServed.json])
            peers.tellRecorder(EventExchange.line(.deviceRemoved, news))
            stepSoon()
        }
        parts.audited = { [unowned self] entry, caller in
            let event = EventDocument(entry, by: caller, node: parts.nodeID, at: .now, number: Random.number())
            keep(EventLines.line(event, share: entry.takesOwnersRoom ? facts.share(of: entry.subject) : EventShare.audit))
            if !entry.takesOwnersRoom { peers.release() }
            stepSoon()
        }
    }

    // MARK: The node's events

    package func start() {
        isRunning = true
        store.start { ConditionFile.read(in: $0, into: conditions, &watched) }
        visits.start(node: parts.nodeID)
        saved = (conditions.version, parts.loop.now)
        lastTick = parts.loop.now
        outages.graceUntil = UnixTime.now + OutageWatch.startGrace
        noteWatching()
        configurationChanged()
        peers.start()
        recordsStateChanged()
        parts.beforeLeaving { [unowned self] done in
            farewell = done
            isLeaving = true
            sender.isPaused = true
            reporter.reportTraffic()
            step()
        }
        ticker.schedule(after: Self.tickEvery)
    }

    package func stop() {
        guard isRunning else { return }
        isRunning = false
        ticker.cancel()
        stepper.cancel()
        sender.stop()
        publish()
        save()
        visits.stop()
        store.stop()
    }

    package func configurationChanged() {
        facts.configurationChanged()
        outbox.domain = parts.config.server.domain
        sender.configure(parts.config.events)
    }

    package func recordsStateChanged() {
        guard isRunning else { return }
        let wasChosen = peers.isChosen
        peers.choose()
        visits.peersChanged()
        if wasChosen, !peers.isChosen { handOverSamples() }
        flaps.note(unreachable: Set(parts.records.roster.ids(.unreachable)), at: .now)
        reviewVantage()
        needsScan = true
        stepSoon()
    }

    package func receive(_ request: FeatureRequest, from process: WorkerProcess) {
        if case .visits(let reports) = request { return visits.take(reports) }
        guard case .inventory(let updates) = request else { return }
        tokens.apply(updates, from: process.worker, at: .now)
        stepSoon()
    }

    package func workerEnded(_ worker: UInt32) { tokens.apply([.reset], from: worker, at: .now) }

    package func tunnelUnregistered(_ tunnel: UInt64, endpoint: String, at process: WorkerProcess) {
        guard let (cause, address) = process.link.receivedFields.tunnelEnd else { return }
        sight.noteEnd(cause, tunnelsLeft: parts.routes.localTunnelCount, at: parts.loop.now)
        if sight.hasLostPeers { reviewVantage() }
        guard !parts.routes.hasLocalSession(endpoint) else { return }
        let host = VisibleText.escaping(String(address[..<(address.lastIndex(of: ":") ?? address.endIndex)]))
        // The recorder may lack the tenant's file.
        let end = AgentEnd(cause: facts.lockout(of: endpoint) ?? cause, place: host, time: .now)
        outages.note(end, of: endpoint)
        let line = EventExchange.line(.agentEnd, JSONValue(strings: [endpoint, end.cause.rawValue, host]))
        // A recorder that stops leaves its own agents' outages to the next one.
        if peers.isChosen, cause == .nodeStopped { peers.tellAll(line) } else { peers.tellRecorder(line) }
        stepSoon()
    }

    package func pause(_ scope: PauseScope) {
        sender.isPaused = scope != .nothing
        visits.hurry(scope != .nothing)
        if scope != .everything { lastNewsDeadline = nil }
        guard scope == .everything, lastNewsDeadline == nil else { return }
        lastNewsDeadline = parts.loop.now + .milliseconds(500)
        reporter.reportTraffic()
        step()
    }

    package var unfinishedWork: UnfinishedWork? {
        if let lastNewsDeadline, parts.loop.now < lastNewsDeadline, peers.isBusy || visits.isCopying { return .brief }
        return sender.isSending ? .brief : nil
    }

    /// Whether another node is still fetching this node's history.
    package var isBeingFetched: Bool { visits.readers.isAnyoneFetching }

    // MARK: Reports

    package var operations: [Operation] {
        let source = EventOperations(resolver, store: store, conditions: conditions, sender: sender, readers: visits.readers) {
            [unowned self] in
            noteWatching()
            return watched
        }
        return source.operations + visits.operations(resolver)
    }

    package var problems: [Problem] {
        let ofPaths = flaps.problems(reporter: parts.nodeID, at: .now)
        return store.problems + visits.problems + sender.problems + ofPaths + tokens.problems(at: .now, user: facts.user(of:))
    }

    package func render(into metrics: inout MetricsWriter) {
        metrics.gauge("piko_events_stored_bytes", "The size of this node's events.", store.storedBytes)
        metrics.counter("piko_events_dropped_bytes_total", "Events that were dropped early because the store was full.", store.lostBytes)
        visits.render(into: &metrics)
        sender.render(into: &metrics)
        let skipped = conditions.dropped + outages.dropped + services.dropped + removals.dropped + peers.dropped
        metrics.counter("piko_events_skipped_total", "States and samples of endpoints that were forgotten for lack of memory.", skipped)
    }

    /// Adds the last minute to an endpoint's status, and the start of its trouble as the history has it.
    /// If it is offline, also whose it is and why its agent has gone.
    package func explain(_ entry: inout EndpointEntry) {
        reporter.recent.complete(&entry)
        let endpoint = entry.name.whole
        entry.failingSince = start(of: .failing, endpoint)
        guard entry.state == .offline else { return }
        // The routing table counts anew when gossip forgets a lost node.
        entry.offlineSince = start(of: .outage, endpoint) ?? entry.offlineSince
        entry.user = facts.user(of: endpoint)
        var known = outages.ends[endpoint].map { (cause: $0.cause, text: $0.text) }
        if let outage = conditions[Condition.Key(.outage, endpoint)], outage.isOpen {
            known = (OutageCause(rawValue: outage.cause) ?? .unknown, outage.text)
        }
        let lockout = facts.lockout(of: endpoint)
        if let lockout { known = (lockout, AgentEnd(cause: lockout, time: .now).text) }
        guard let known, [.silent, .expired, .revoked, .keyRemoved, .suspended].contains(known.cause) else { return }
        if known.cause.isLockout { entry.isLockedOut = true }
        // Status keeps its own words for causes.
        let word = known.cause == .suspended ? .tenantSuspended : FailureCause(name: known.cause.rawValue) ?? .noAgent
        entry.offlineCause = EndpointEntry.LastFailure()
        entry.offlineCause?.cause = "\(word.name)"
        entry.offlineCause?.text = known.text
        let since = entry.offlineSince ?? ""
        entry.offlineCause?.time = since
    }

    /// Nil unless the condition is open.
    private func start(of topic: Condition.Topic, _ endpoint: String) -> String? {
        guard let condition = conditions[Condition.Key(topic, endpoint)], condition.isOpen else { return nil }
        return Timestamp.text(unixNanoseconds: UInt64(clamping: condition.since.milliseconds) &* 1_000_000)
    }

    /// Adds this advice to the warning about a token that expires.
    package func adviseRenewal(_ advice: @escaping (_ tokenID: String, _ tenant: String) -> String?) { tokens.renewal = advice }

    /// Leaves out the tokens that agents use, because this feature warns about those.
    package func withoutConnected(_ listed: [ListedToken]) -> [ListedToken] { tokens.withoutConnected(listed) }

    package func tokenEnd(ofUser name: String, at endpoints: [String]) -> DateTime? {
        tokens.end(of: name, at: endpoints, after: .now).map { DateTime($0) }
    }

    // MARK: Work

    private func take(_ kind: EventExchange.News, _ line: ArraySlice<UInt8>, from node: String) {
        guard isRunning else { return }
        if kind == .event { return store.append(line) }
        guard let json = try? JSONValue.parse(line.span) else { return }
        let now = UnixTime.now
        switch kind {
        case .condition:
            guard let (key, condition) = Condition.read(json) else { return }
            conditions.merge(key, condition)
            if key.topic == .outage { outages.check(key.subject) }
        case .agentEnd:
            let words = json.allStrings
            guard words.count >= 3 else { return }
            outages.note(AgentEnd(cause: OutageCause(rawValue: words[1]) ?? .unknown, place: words[2], time: now), of: words[0])
        case .sample where peers.isChosen, .partlyDown where peers.isChosen:
            let sample = TrafficSample(json: json)
            if sample.requests == 0, let cause = sample.cause {
                services.noteDown(json.text("endpoint"), cause: cause, from: node, at: now)
            } else if samples.count < Self.samplesMax {
                samples.append((json.text("endpoint"), sample, node))
            }
            countSamples()
        case .deviceRemoved where peers.isChosen:
            removals.noteRemovedDevice(of: json.text("endpoint"), lastServed: json.time("served"), at: now)
        case .problem where peers.isRecorder: history.note(ProblemEntry(json), from: node, at: now)
        default: break
        }
        stepSoon()
    }

    private func countSamples() {
        guard peers.isRecorder || peers.hasAllTables else { return }
        for (endpoint, sample, node) in exchange(&samples, with: []) {
            let isOfOutage = outages.count(failures: sample.failures, of: endpoint, at: .now)
            // A node may be back before its loss becomes an outage.
            if !isOfOutage || sample.cause == nil || sample.cause == .nodeUnreachable { services.add(sample, of: endpoint, from: node) }
        }
    }

    private func handOverSamples() {
        for (endpoint, sample, node) in exchange(&samples, with: []) { services.add(sample, of: endpoint, from: node) }
        for (endpoint, sample) in services.handOver(at: .now) {
            peers.tellRecorder(EventExchange.line(.sample, sample.json(endpoint: endpoint.text)))
        }
    }

    private func reviewLostNodes(at now: UnixTime) {
        let roster = parts.records.roster
        let isComplete = !roster.live.isEmpty && roster.ids(.unreachable).isEmpty
        outages.reviewLostNodes(live: roster.live.map(\.id) + [parts.nodeID], isComplete: isComplete, at: now)
    }

    private func tick() {
        ticker.schedule(after: Self.tickEvery)
        noticeStandstill()
        lastTick = parts.loop.now
        reviewVantage()
        if sight.hasLostPeers { reporter.askLastHeard { [unowned self] in sight.noteHeard(at: $0) } }
        noteWatching()
        peers.retry()
        reporter.reportTraffic()
        reporter.reportProblems(nodeProblems)

        let now = UnixTime.now
        reporter.keepCounting(conditions.all(.outage), at: now)
        outages.review(at: now, isRecorder: wasRecorder && peers.isRecorder)
        if wasRecorder, peers.isRecorder {
            removals.review(at: now)
            reviewLostNodes(at: now)
            services.review(at: now)
            history.review(at: now, absentNodes: absentNodes)
            // Nodes without a cluster key each record for themselves. Only the first of them speaks for all.
            let own = parts.nodeID
            let isFirst = parts.records.roster.isFirst(own)
            if parts.config.events.isEnabled { outbox.review(at: now) { isFirst || $0 == own } } else { outbox.discard(at: now) }
        }
        share()
    }

    private func share() {
        isSharing = true
        step()
    }

    private func reviewVantage() {
        sight.notePeers(areLost: hasLostAllPeers, at: parts.loop.now)
        let vantage = sight.vantage(of: parts.nodeID, at: parts.loop.now)
        guard vantage != outages.vantage else { return }
        outages.change(to: vantage, at: .now)
        needsScan = true
    }

    /// Nodes that were stopped or removed are not lost.
    private var hasLostAllPeers: Bool {
        let roster = parts.records.roster
        guard roster.live.isEmpty else { return false }
        if !roster.ids(.unreachable).isEmpty { return true }
        // The roster soon forgets a node without a record.
        return parts.routes.unreachableSince.contains { node, since in
            roster[node] == nil && !parts.records.isRemoved(node) && parts.loop.now - since < Problem.lossMemory
        }
    }

    /// The nodes that are unreachable, or may be restarting.
    private var absentNodes: Set<String> {
        let absent = parts.records.roster.others.filter { node in
            guard node.state == .stopped, let stopped = node.member.stopped else { return !node.state.isLive }
            return UnixTime.now - UnixTime(seconds: Int64(clamping: stopped)) < .seconds(600)
        }
        return Set(absent.map(\.id))
    }

    private func noticeStandstill() {
        guard parts.loop.now - lastTick > Self.tickEvery * 2 else { return }
        lastTick = parts.loop.now
        peers.choose(anew: true)
    }

    private func stepSoon() {
        if isRunning, !stepper.isScheduled { stepper.schedule(after: Self.stepEvery) }
    }

    private func step() {
        guard isRunning else { return }
        noticeStandstill()
        let isRecorder = peers.isRecorder
        if exchange(&wasRecorder, with: isRecorder) != isRecorder {
            history.reset()
            if isRecorder { needsScan = true }
        }
        if !peers.isChosen {
            sender.reset()
            samples = []
        }
        if peers.isChosen, exchange(&needsScan, with: false) { scan() }
        countSamples()
        outages.step(at: .now, isRecorder: isRecorder)
        if outages.needsCounts, reporter.isRested {
            outages.needsCounts = false
            reporter.reportTraffic()
        }
        publish()
        if isSharing || isLeaving || lastNewsDeadline != nil { peers.release() }
        if conditions.unshared.isEmpty { isSharing = false }
        peers.flush()

        // Large tables are saved less often.
        let pause = conditions.version == saved.version ? Self.saveEvery : .milliseconds(conditions.count * 3)
        if parts.loop.now - saved.time >= pause { save() }
        let awaitsPeers = isRecorder && peers.isBusy && parts.loop.now - lastTick < Self.sharingTimeMax
        if isRecorder, conditions.unshared.isEmpty, !awaitsPeers { sender.sendNext() }
        if !peers.isBusy, !sender.isSending { farewell.take()?() }
        let hasWork = outages.isBusy || outages.needsCounts || !conditions.unshared.isEmpty || farewell != nil
        if hasWork || awaitsPeers || peers.isChosen && !isRecorder { stepSoon() }
    }

    /// Compares the whole table with the routes. A node's loss changes no route, and a restart forgets them all.
    private func scan() {
        for key in conditions.all(.outage).keys { outages.check(key.subject) }
        for endpoint in parts.routes.localEndpoints { outages.check(endpoint) }
        for endpoint in parts.routes.remoteEndpoints { outages.check(endpoint) }
    }

    private func keep(_ line: [UInt8]) {
        store.append(line)
        peers.tellAll([EventExchange.News.event.rawValue] + line)
    }

    private func publish() {
        for line in exchange(&conditions.newEvents, with: []) { keep(line) }
        for _ in 0..<Self.sharedPerStep {
            guard let key = conditions.unshared.popFirst() else { break }
            if let condition = conditions[key] { peers.tellAll(EventExchange.line(.condition, condition.json(key))) }
        }
        if conditions.unshared.isEmpty { conditions.unshared = [] }
    }

    private func noteWatching() {
        guard outages.vantage != .blind else { return }
        let now = UnixTime.now
        watched.add([now...now])
    }

    private func save() {
        saved = (conditions.version, parts.loop.now)
        guard conditions.version > 0 else { return }
        conditions.expire(at: .now)
        noteWatching()
        store.save(ConditionFile(tables: conditions.tables, watched: watched))
    }
}
