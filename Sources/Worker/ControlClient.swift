// The worker's end of the control socket: what the supervisor says. A worker whose supervisor is gone ends.

import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import Glibc
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// The connection to the supervisor. Makes the `Worker` when its configuration has come.
final class ControlClient: MessageDelegate {
    private let loop: Loop
    private let socket: MessageSocket
    private var supervisor: SupervisorLink!
    private(set) var worker: Worker?
    private var hasGreeted = false
    /// What came for TLS before the configuration.
    private var credentials = ByteBuffer()
    /// Why the worker has to end with an error.
    private(set) var failure: String?

    init(_ loop: Loop, descriptor: consuming OwnedDescriptor) throws(SystemError) {
        self.loop = loop
        socket = try MessageSocket(loop, adopting: descriptor)
        super.init()
        supervisor = SupervisorLink(MessageBacklog(socket)) { [unowned self] in end($0) }
        socket.delegate = self
        supervisor.send(
            .hello(protocolVersion: ControlLimits.protocolVersion, binaryVersion: BuildInfo.version), fields: ControlFields(announcing: .own))
    }

    private func end(_ reason: String?) {
        if failure == nil { failure = reason }
        loop.stop()
    }

    override func messageSocketEnded(_ socket: MessageSocket, error: SystemError?) {
        // A supervisor that ends without having read everything resets the socket.
        end(error.flatMap { $0.isPeerGone ? nil : "control socket: \($0)" })
    }

    override func message(_ socket: MessageSocket, bytes: Span<UInt8>, descriptors: inout DescriptorList) {
        let message: ControlMessage
        let fields: ControlFields
        do {
            (message, fields) = try ControlMessage.decodeWithFields(bytes, from: .supervisor)
        } catch {
            end("control socket: \(error)")
            return
        }
        if descriptors.isShort {
            worker?.telemetry.outOfDescriptors()
        } else if descriptors.count != message.descriptorCount {
            end("control socket: unexpected descriptors")
            return
        }
        if case .hello(let version, let binary) = message {
            supervisor.features = fields.features
            worker?.tunnels.repeatOffers()
            // A supervisor greets again around an upgrade, possibly with another version.
            hasGreeted = hasGreeted || version == ControlLimits.protocolVersion
            if !hasGreeted { end("the supervisor (\(binary)) speaks control protocol \(version), not \(ControlLimits.protocolVersion)") }
            return
        }
        guard hasGreeted else {
            end("control socket: no hello")
            return
        }
        if case .configure(let setup) = message {
            let counters = descriptors.take(.file)
            let quotas = descriptors.take(.file)
            let agents = descriptors.take(.file)
            let usage = descriptors.take(.file)
            configure(setup, counters, quotas, agents, usage, descriptors.take(.file))
            return
        }
        if let update = FeatureUpdate(message, fields) {
            if let missed = worker?.receive(update, &descriptors) { supervisor.report(missed: missed) }
            return
        }
        if case .credentials(let length) = message { return takeCredentials(descriptors.take(.file), length) }
        if case .shutdown = message {
            // Perhaps before there was a configuration.
            worker?.drain.finish()
            end(nil)
            return
        }
        guard let worker else {
            end("control socket: no configuration")
            return
        }
        if case .registered(let id) = message, let count = fields.number(.otherTunnels) { worker.tunnels.note(others: count, of: id) }
        if !fields.isEmpty, handleClaims(message, fields, worker) { return }
        handle(message, fields, &descriptors, worker)
    }

    /// Handles the verdict on a tunnel's claims. Returns whether that settles the message.
    private func handleClaims(_ message: ControlMessage, _ fields: ControlFields, _ worker: Worker) -> Bool {
        guard let verdict = fields.lines(.verdict).first.flatMap(ClaimVerdict.init) else { return false }
        switch message {
        case .registered(let tunnel), .refused(let tunnel, _): worker.tunnels.claimsAnswered(tunnel, verdict)
        default: return false
        }
        return true
    }

    private func handle(_ message: ControlMessage, _ fields: ControlFields, _ descriptors: inout DescriptorList, _ worker: Worker) {
        switch message {
        case .accepted(let listener, _, let peers):
            for peer in peers {
                if descriptors.count == 0 {
                    // Its descriptor found no number here and is closed.
                    worker.telemetry.connectionLost(listener)
                } else if let descriptor = descriptors.takeFirst() {  // straight from `accept`, so its kind needs no check
                    worker.overload.connections.add(descriptor, listener, peer)
                }
            }
        case .sibling(let id, let generation, _):
            guard let descriptor = descriptors.take(.messageSocket) else { return supervisor.report(missed: .sibling(id)) }
            guard worker.siblings.add(id, generation: generation, features: fields.features, descriptor)
            else { return supervisor.report(missed: .sibling(id)) }
            worker.data.siblingJoined(id)
            worker.retirement.giveAway()
        case .siblingGone(let id):
            worker.siblings.gone(id)
            worker.routes.siblingGone(id)
            worker.retirement.siblingGone(id)
        case .routes(let endpoint, _, let lostFor, let entries, let remote):
            let lostAt = lostFor.map { Instant(nanoseconds: loop.now.nanoseconds &- UInt64($0) * 1_000_000) }
            let (known, waiting) = worker.routes.answered(endpoint, entries, remote: remote, lostAt: lostAt)
            known.listeners.list = ListenerList(fields)
            known.wasLostInDrain = fields.has(.lostInDrain)
            if worker.routes.isOutdated(known) { known.noteLoss(at: loop.now) }
            worker.data.routeKnown(known)
            worker.streams.routeKnown(known)
            for request in waiting { request.goOn(.answer) }
            worker.routes.forgetIfEmpty(known)
            worker.tunnels.stranded.answered(endpoint, lostFor: lostFor.map { .milliseconds($0) }, admitsOurs: fields.has(.stranded))
        case .routeChanged(let endpoint, _):
            worker.routes.changed(endpoint)
            worker.data.routeChanged(endpoint)
            worker.tunnels.askAgents(of: endpoint)
        case .registered(let tunnel):
            worker.tunnels.registrationAnswered(tunnel, refusal: nil)
        case .refused(let tunnel, let reason):
            worker.tunnels.registrationAnswered(tunnel, refusal: reason)
        case .statusPage(let request, _, let entries, let last):
            worker.questions.statusPage(request, entries: entries, isLast: last)
        case .ready(let ready):
            worker.setReady(ready)
            worker.admission.isInShutdownDelay = fields.isShuttingDown
        case .drain(let milliseconds):
            worker.udp.leave()
            worker.overload.startAll()
            worker.drain.begin(within: .milliseconds(Int64(clamping: milliseconds)))
        case .retire(let milliseconds):
            worker.udp.leave()
            worker.overload.requests.readAll()
            worker.retirement.begin(within: .milliseconds(Int64(clamping: milliseconds)))
        case .siblingRetires(let id):
            if id == worker.setup.worker { worker.retirement.part() } else { worker.siblings.part(id) }
        case .admitTunnels where fields.isShuttingDown:
            worker.overload.streams.startAll()
            worker.drain.sendAgentsAway()
        case .admitTunnels(let admits): worker.admitTunnels(admits)
        case .ping(let number):
            worker.telemetry.heartbeats.beat(now: loop.now)
            supervisor.send(.pong(number))
        case .leases, .portLoan, .login, .users: break
        case .shed(let count): worker.tunnels.shed(Int(count))
        case .reportPage(let request, let status, let bytes, let last):
            worker.questions.reportPage(request, status, bytes, isLast: last)
        case .inquire(let request, let path): worker.answers.answer(request, path)
        case .tokenKeys(let port, let kind, let bytes): worker.told(port, kind, bytes)
        case .revoked(let tokens, let last): worker.told(revoked: tokens, isLast: last)
        case .node(let id, let status, let proxy): worker.nodes.set(id, status, proxy)
        case .nodeGone(let id): worker.nodes.remove(id)
        case .dialed(let request): dialed(request, &descriptors, worker)
        case .dialFailed(let request, let code):
            if AdminQuestions.isDial(request) {
                worker.questions.dialed(request, nil, code: code)
            } else {
                worker.nodes.dialFailed(request, code: code)
            }
        case .settings, .tenant, .hostRoutes, .apply: changeConfiguration(message, fields, worker)
        case .hello, .configure, .credentials, .shutdown, .workerReady, .applied, .register, .release, .unregister, .lookup, .statusRequest, .drained, .move, .moveData,
            .agentLeft, .offers, .apiCall, .pong, .dial, .dialAdmin, .reportRequest, .inquiryPage, .keyMissing, .clients, .moveStreams, .moveSession, .sessionTaken, .noMore:
            end("control socket: unexpected message")
        }
    }

    /// Handles the messages that change the configuration.
    private func changeConfiguration(_ message: ControlMessage, _ fields: ControlFields, _ worker: Worker) {
        do throws(ConfigError) {
            switch message {
            case .settings(let setup):
                // After an upgrade, the supervisor may know more keys.
                let config = try ServerConfig(flattened: ServerConfig.understood(setup.settings.map { ($0.key, $0.value) }))
                worker.prepare(setup, config)
                noteRead("server", config.workerSettings, worker)
            case .tenant(let id, let settings):
                worker.prepare(tenant: id, settings.isEmpty ? nil : readTenant(id, settings, worker))
            case .hostRoutes(let texts):
                let routes = worker.hosts.add(page: texts)
                noteRead("routes", routes.map { ("routes", $0.settingText) }, worker)
            case .apply(let generation):
                if fields.bytes(.hostRoutes) != nil { worker.hosts.finishPages() }
                worker.apply(generation)
                supervisor.send(.applied(generation: generation))
            default: preconditionFailure("no part of a configuration")
            }
        } catch {
            end("configuration: \(error)")
        }
    }

    /// A tenant that can't be read is closed, and the others go on.
    private func readTenant(_ id: String, _ settings: [PikoControl.Setting], _ worker: Worker) -> TenantConfig {
        let pairs = TenantConfig.understood(TenantConfig.unpacked(settings.map { ($0.key, $0.value) }))
        do throws(ConfigError) {
            let tenant = try TenantConfig(flattened: pairs)
            noteRead("tenant \(id)", tenant.flattened, worker)
            return tenant
        } catch {
            worker.telemetry.log.error(.server, "this worker can't read a tenant and suspends it; correct the tenant's settings") {
                $0.field("tenant", id)
                $0.field("err", error.description)
            }
            return TenantConfig(unreadable: id, pairs)
        }
    }

    /// The supervisor logs the same digest for what it has sent.
    private func noteRead(_ part: String, _ pairs: @autoclosure () -> [(String, String)], _ worker: Worker) {
        worker.telemetry.log.debug(.server, "settings read") {
            $0.field("part", part)
            $0.field("digest", SettingsDigest(nodeKey: worker.setup.directKey).text(of: pairs()))
        }
    }

    /// The supervisor connected to another node.
    private func dialed(_ request: UInt64, _ descriptors: inout DescriptorList, _ worker: Worker) {
        let descriptor = descriptors.take(.streamSocket)
        if AdminQuestions.isDial(request) {
            worker.questions.dialed(request, descriptor, code: UInt32.max)
        } else if let descriptor {
            worker.nodes.dialed(request, descriptor)
        } else {
            worker.nodes.dialFailed(request, code: DialCode.notNow)
        }
    }

    /// Reads what the ports need for TLS; what can't be used changes nothing.
    private func takeCredentials(_ file: consuming OwnedDescriptor?, _ length: UInt64) {
        do {
            guard let file else { throw SystemError(code: EBADF, call: "read") }
            CredentialBundle.makeRoom(min(Int(clamping: length), CredentialBundle.bytesMax), in: &credentials)
            try MemoryFile.read(file.raw, bytesMax: CredentialBundle.bytesMax, into: &credentials)
            guard UInt64(credentials.count) == length else { throw ControlError.truncated }
            if let worker { try useCredentials(worker) }
        } catch {
            wipeCredentials()
            guard let worker else { return end("credentials: \(error)") }
            worker.telemetry.log.error(.server, "new certificates can't be used; keeping the previous ones") { $0.field("err", "\(error)") }
            supervisor.report(missed: .credentials)
        }
    }

    private func useCredentials(_ worker: Worker) throws {
        defer { wipeCredentials() }
        var bundle = ByteBuffer()
        swap(&bundle, &credentials)
        defer { swap(&bundle, &credentials) }
        try worker.tls.take(bundle.span)
    }

    private func wipeCredentials() {
        var bytes = ByteBuffer()
        swap(&bytes, &credentials)
        var span = bytes.mutableSpan
        SecretBytes.wipe(&span)
    }

    private func configure(
        _ setup: WorkerSetup, _ counters: consuming OwnedDescriptor?, _ quotas: consuming OwnedDescriptor?,
        _ agents: consuming OwnedDescriptor?, _ usage: consuming OwnedDescriptor?, _ rates: consuming OwnedDescriptor?
    ) {
        guard worker == nil else {
            end("control socket: configured twice")
            return
        }
        guard let counters, let quotas, let agents, let usage, let rates else {
            end("a descriptor for shared memory is missing")
            return
        }
        do {
            let config = try ServerConfig(flattened: setup.settings.map { ($0.key, $0.value) })
            let telemetry = try WorkerTelemetry(loop, setup: setup, config: config, counters: counters, usage: usage)
            let account = try QuotaRegion(opening: SharedRegion(adopting: quotas)).account(of: setup)
            guard let region = AgentRegion(opening: try SharedRegion(adopting: agents)) else { throw WorkerSetupError.noAgents }
            let table = AgentTable(loop, region, setup: setup, log: telemetry.log)
            let worker = Worker(
                loop, setup: setup, config: config, telemetry: telemetry, quotas: account, agents: table, supervisor: supervisor)
            guard let rateTable = VisitorRateTable(try SharedRegion(adopting: rates)) else { return end("the table of rates is too small") }
            worker.authentications.visitors.rates = rateTable
            self.worker = worker
            noteRead("server", config.workerSettings, worker)
            if !credentials.isEmpty { try useCredentials(worker) }
            supervisor.send(.workerReady)
        } catch {
            end("configuration: \(error)")
        }
    }
}

extension DescriptorList {
    /// The next descriptor when it is of that kind; otherwise it is closed.
    mutating func take(_ kind: DescriptorKind) -> OwnedDescriptor? {
        guard let descriptor = takeFirst(), DescriptorKind(of: descriptor.raw) == kind else { return nil }
        return descriptor
    }
}
