// `piko agent diagnose`: the way that the agent would go, step by step, and for each listener its service.
//
// It never registers an endpoint, because a tunnel would get visitors' requests. A `TrialUpgrade` and the server's echo take its place.

internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTransport
internal import PikoTunnels
internal import PikoWire

/// A diagnosis of one configuration.
final class AgentDiagnosis {
    private let config: AgentConfig
    private let environment: ProxyEnvironment
    private let checksTunnels: Bool
    private let probe: Probe
    private let context: ProgramContext
    private var report = Diagnosis()
    /// Where connections to the server begin, once it is found: the server's own addresses, or the proxy's.
    private var addresses: [SocketAddress] = []
    private var tunnel: ProxyTunnel?
    private var secure: TLSTarget?
    /// The server that is looked at, and what goes in front of the names of its steps when there are several.
    private var url: ServerURL
    private var prefix = ""
    private var token = ""
    /// Whether the clocks were compared.
    private var hasClock = false

    /// The upgrade request is padded by this much, so that it fills a packet.
    private static let packetBytes = 1_500
    private static let smallMTU = "the path may drop large packets: lower this machine's MTU, or set net.ipv4.tcp_mtu_probing=1"

    init(_ config: AgentConfig, environment: ProxyEnvironment, checksTunnels: Bool) throws(ProgramError) {
        self.config = config
        url = config.connect.url
        self.environment = environment
        self.checksTunnels = checksTunnels
        context = try ProgramContext(backend: config.ioBackend, log: config.log)
        // Nobody waits half a minute for each step.
        probe = Probe(context: context, limit: min(config.connect.timeout, .seconds(10)))
    }

    /// Does what the invocation asks for: what to print, and the exit status.
    static func run(
        _ invocation: Invocation, variables: [String: String]
    ) throws(ProgramError) -> (text: String, status: Int32) {
        let format: Diagnosis.Format
        var report = Diagnosis()
        do {
            format = Diagnosis.Format(rawValue: try invocation.diagnosisOutput()) ?? .table
        } catch {
            throw ProgramError("\(error)")
        }
        do {
            let config = try AgentConfig(invocation, environment: variables, read: FileContents.read)
            let diagnosis = try AgentDiagnosis(
                config, environment: ProxyEnvironment(variables), checksTunnels: !invocation.isWithoutRegistration)
            report = diagnosis.run()
            if let hint = UnusedLogin.hint(invocation, config, environment: variables) { report.add("login", .note, "not used", hint: hint) }
        } catch {
            report.add("configuration", .fail, "\(error)")
        }
        let fitted = invocation.listingColumns(terminal: ControllingTerminal.outputColumns).map { report.text(columns: $0) }
        return (fitted ?? report.text(format), report.isGood ? 0 : 1)
    }

    /// Goes through all steps.
    func run() -> Diagnosis {
        let endpoints = config.listeners.map(\.endpointID)
        let servers = config.connect.servers
        let names = servers.map(\.settingText).joined(separator: ", ")
        let redundancy = servers.count > 1 ? " (\(config.connect.redundancy) at once)" : ""
        report.add("configuration", .ok, "\(names)\(redundancy), listeners: \(endpoints.joined(separator: ", "))")
        report.add("io backend", .ok, context.loop.backendDescription)
        report.add(
            Diagnosis.longPaths(chosen: config.connect.congestionControl) { path in
                (try? FileContents.read(path, bytesMax: 4_096)).map { String(decoding: $0, as: UTF8.self) }
            })
        let credentials: AgentCredentials
        do throws(ConfigError) {
            credentials = try AgentCredentials(reading: config, environment: environment)
        } catch {
            report.add("files", .fail, error.description)
            return report
        }
        let isTokenThere = lookAtToken()
        for (url, route) in zip(servers, credentials.routes) {
            self.url = url
            prefix = servers.count > 1 ? "\(servers.count { $0.authority == url.authority } > 1 ? url.settingText : url.authority): " : ""
            tunnel = nil
            secure = context.target(url.isSecure ? credentials.server : nil, host: url.host)
            lookAtServer(route, isTokenThere: isTokenThere)
        }
        if !hasClock { report.add("clock", .note, "unknown: the server did not send its time") }
        for (listener, context) in zip(config.listeners, credentials.services) { lookAtService(listener, context) }
        return report
    }

    private func lookAtServer(_ route: ProxyRoute, isTokenThere: Bool) {
        var connection = reachServer(route)
        let steps = config.listeners.flatMap(tunnelSteps)
        guard let (channel, early) = connection, isTokenThere else {
            if let (channel, _) = connection { probe.close(channel) }
            var why = "the server is unreachable, or the token can't be read"
            if config.device.enrols, connection != nil { why = "only the running agent has a token; see its log, or piko fleet diagnose" }
            return skip(steps.isEmpty ? [prefix + "server"] : steps, why)
        }
        guard checksTunnels, !steps.isEmpty else {
            _ = add(prefix + "server") { tryUpgrade(trialRequest(config.listeners.first?.endpointID), channel, early) }
            return skip(steps, "--no-register")
        }
        for listener in config.listeners {
            lookAtTunnel(listener, connection ?? reachAgain())
            connection = nil
        }
    }

    private func trialRequest(_ endpoint: String?) -> UpgradeRequest {
        var request = TrialUpgrade.request(to: url, endpoint: endpoint, token: token)
        request.fields += credentialFields
        return request
    }

    /// The answer is nil unless the server admits the agent.
    private func tryUpgrade(
        _ request: UpgradeRequest, _ channel: Channel, _ early: [UInt8]
    ) -> (Probe.Answer?, Diagnosis.Verdict, String, String) {
        var large = request
        large.fields.append("x-piko-padding: \(String(repeating: "x", count: Self.packetBytes))")
        channel.setNoDelay()
        let started = SystemClock.now
        var answer = probe.upgrade(channel, early: early, large)
        var lostLargeRequest = false
        // The server's time limit may end the wait before ours does.
        if case .failure(let failure) = answer.result, (failure.status ?? 408) == 408, SystemClock.now - started > probe.limit / 2,
            let (again, early) = reachAgain()
        {
            answer = probe.upgrade(again, early: early, request)
            lostLargeRequest = true
            if case .success = answer.result { probe.close(again) }
        }
        if let date = answer.date { compareClocks(date) }
        guard case .failure(let failure) = answer.result else {
            probe.close(channel)
            return (nil, .note, "a proxy in front of the server accepted the upgrade itself", "")
        }
        let (verdict, found, hint) = TrialUpgrade.judge(failure, token: token)
        if verdict != .fail, lostLargeRequest {
            return (answer, .warn, "the server accepted a small request, but did not answer a large one", Self.smallMTU)
        }
        return (verdict == .ok ? answer : nil, verdict, found, hint)
    }

    private var credentialFields: [String] {
        let tenant = config.connect.token.tenantID
        return (tenant.isEmpty ? [] : ["x-piko-tenant-id: \(tenant)"]) + (token.isEmpty ? [] : ["Authorization: Bearer \(token)"])
    }

    private func skip(_ names: [String], _ why: String) {
        for name in names { report.add(name, .skipped, why) }
    }

    private func add<Value>(_ name: String, _ work: () -> (Value, Diagnosis.Verdict, String, String)) -> Value {
        let started = SystemClock.now
        let (value, verdict, found, hint) = work()
        report.add(name, verdict, found, hint: hint, time: SystemClock.now - started)
        return value
    }

    // MARK: The token

    private func lookAtToken() -> Bool {
        if config.device.enrols {
            report.add("token", .note, "the agent enrols with \(config.device.enrolmentTokenFile) and gets its own tokens")
            return false
        }
        do throws(ConfigError) {
            token = try config.connect.token.read()
        } catch {
            report.add("token", .fail, error.description, hint: "write the token into the file, and make it readable for the agent's user")
            return false
        }
        let checks = TokenReport.checks(
            token, endpoints: config.listeners.map(\.endpointID), now: SystemClock.unixNanoseconds / 1_000_000_000)
        for check in checks { report.add(check) }
        return true
    }

    // MARK: The server

    /// A connection to the server, with TLS where its URL wants it, and what came with a proxy's answer.
    private func reachServer(_ route: ProxyRoute) -> (Channel, [UInt8])? {
        let target = Dialer(loop: context.loop, resolver: context.resolver, host: url.host, port: url.port).target
        var rest = (["DNS", "TCP"] + (secure == nil ? [] : ["TLS"])).map { prefix + $0 }
        do throws(ConfigError) {
            if let proxy = try route.proxy() {
                tunnel = ProxyTunnel(proxy: proxy, to: url)
                rest.insert(prefix + "CONNECT", at: 2)
                report.add(prefix + "proxy", .ok, "\(proxy.proxy.authority) (\(proxy.source)); the proxy resolves the server's name")
            } else {
                report.add(prefix + "proxy", .ok, "none: \(target) is reached directly")
            }
        } catch {
            report.add(prefix + "proxy", .fail, error.description)
            skip(rest, "the proxy is not known")
            return nil
        }
        let failed = "an earlier step failed"
        rest.removeFirst()
        guard let found = lookUp(prefix + "DNS", tunnel?.proxy.proxy.host ?? url.host, tunnel?.proxy.proxy.port ?? url.port) else {
            skip(rest, failed)
            return nil
        }
        addresses = found
        rest.removeFirst()
        guard let stream = connect(prefix + "TCP", found.map { .network($0) }) else {
            skip(rest, failed)
            return nil
        }
        var early: [UInt8] = []
        if let tunnel {
            rest.removeFirst()
            guard let came = ask(tunnel, over: stream) else {
                skip(rest, failed)
                return nil
            }
            early = came
        }
        guard let secure else { return (stream, early) }
        return handshake(prefix + "TLS", stream, secure, early).map { ($0, []) }
    }

    /// The same again, for a further listener.
    private func reachAgain() -> (Channel, [UInt8])? {
        guard let stream = probe.connect(addresses.map { .network($0) }).1 else { return nil }
        var early: [UInt8] = []
        if let tunnel {
            guard case .success(let came) = probe.tunnel(tunnel, over: stream) else { return nil }
            early = came
        }
        guard let secure else { return (stream, early) }
        return probe.secure(stream, secure).channel.map { ($0, []) }
    }

    private func lookUp(_ name: String, _ host: String, _ port: UInt16) -> [SocketAddress]? {
        add(name) {
            switch probe.resolve(host, port) {
            case .success(let found): (found, .ok, "\(host): \(found.map(\.host).joined(separator: ", "))", "")
            case .failure(let error): (nil, .fail, error.description, "")
            }
        }
    }

    private func connect(_ name: String, _ addresses: [Destination]) -> Stream? {
        add(name) {
            let (attempts, stream) = probe.connect(addresses)
            let lines = attempts.map { attempt in
                "\(attempt.address): " + (attempt.failure?.description ?? "connected in \(Diagnosis.milliseconds(attempt.time)) ms")
            }
            // The others are there for when the first one is not.
            let isFirst = attempts.first?.failure == nil
            let hint = attempts.first.flatMap { attempt in attempt.failure.flatMap { attempt.address.hint(for: $0) } }
            return (stream, stream == nil ? .fail : isFirst ? .ok : .note, lines.joined(separator: "\n"), hint ?? "")
        }
    }

    private func ask(_ tunnel: ProxyTunnel, over stream: Stream) -> [UInt8]? {
        add(prefix + "CONNECT") {
            switch probe.tunnel(tunnel, over: stream) {
            case .success(let early): (early, .ok, "the proxy connected to \(tunnel.target)", "")
            case .failure(let error): (nil, .fail, error.description, "")
            }
        }
    }

    private func handshake(
        _ name: String, _ stream: Stream, _ target: TLSTarget, _ early: [UInt8] = [], advice: (String) -> String? = { _ in nil }
    ) -> TLSChannel? {
        guard early.isEmpty else {
            stream.closeNow()
            report.add(name, .fail, "the response through the proxy is not TLS")
            return nil
        }
        return add(name) {
            let deadline = SystemClock.now + probe.limit * 9 / 10
            let result = probe.secure(stream, target)
            let (lines, verdict, hint) = Self.chain(result.chain, now: Int64(SystemClock.unixNanoseconds / 1_000_000_000))
            guard let channel = result.channel else {
                let hint = SystemClock.now < deadline ? "" : "check that this port speaks TLS; if it does, \(Self.smallMTU)"
                return (nil, .fail, ([result.failure] + lines).joined(separator: "\n"), advice(result.failure) ?? hint)
            }
            // What the handshake accepts is not for this to refuse: insecure_skip_verify takes everything.
            let text = ["\(result.version), \(result.cipher)"] + lines
            return (channel, verdict == .ok ? .ok : .warn, text.joined(separator: "\n"), hint)
        }
    }

    /// The certificates that were shown, the server's own first, in lines.
    static func chain(_ chain: [CertificateFacts], now: Int64) -> (lines: [String], verdict: Diagnosis.Verdict, hint: String) {
        var worst = (Diagnosis.Verdict.ok, "")
        let lines = chain.map { certificate in
            let (text, verdict, hint) = Diagnosis.validity(notBefore: certificate.notBefore, notAfter: certificate.notAfter, now: now)
            if verdict != .ok, worst.0 != .fail { worst = (verdict, hint) }
            let names = certificate.names.isEmpty ? "" : " for \(certificate.names)"
            return "\(certificate.subject)\(names), signed by \(certificate.issuer), \(text)"
        }
        return (lines, worst.0, worst.1)
    }

    // MARK: A listener

    private func tunnelSteps(_ listener: ListenerConfig) -> [String] {
        ["upgrade", "transport", "session"].map { "\(prefix)\(listener.endpointID): \($0)" }
    }

    private func lookAtTunnel(_ listener: ListenerConfig, _ connection: (Channel, [UInt8])?) {
        let names = tunnelSteps(listener)
        guard let (channel, early) = connection else {
            report.add(names[0], .fail, "the server can't be reached any more")
            return skip(Array(names.dropFirst()), "there is no tunnel")
        }
        var request = trialRequest(listener.endpointID)
        if config.connect.transport != .mux { request.fields.append("x-piko-transport: \(Direct.transport)") }
        if listener.isZeroCopy, let offer = ZeroCopyOffer.field(on: channel) { request.fields.append(offer) }
        request.hasDigest = config.connect.transport == .auto
        guard let answer = add(names[0], { tryUpgrade(request, channel, early) }) else {
            return skip(Array(names.dropFirst()), "the server did not confirm the upgrade")
        }
        if let preview = answer.preview {
            judge(preview, names[1])
            if listener.protocol != .udp { judgeSplicing(preview, listener) }
        } else {
            skip([names[1]], "the server sends no X-Piko-Transport, or a proxy drops it; the agent's log names the transport")
        }
        add(names[2], askForEcho)
    }

    private func askForEcho() -> ((), Diagnosis.Verdict, String, String) {
        guard let (channel, early) = reachAgain() else { return ((), .fail, "the server can't be reached any more", "") }
        var request = UpgradeRequest(
            target: "\(url.pathPrefix)/piko/v1/upstream/_probe", host: url.authority, raw: Direct.echoProtocol, webSocket: false)
        request.fields = credentialFields
        guard case .success = probe.upgrade(channel, early: early, request).result else {
            return ((), .skipped, "the server, or a proxy in front of it, offers no echo", "")
        }
        switch probe.echoes(channel) {
        case true?: return ((), .ok, "the server echoed the data after an upgrade", "")
        case false?: return ((), .note, "a proxy ended the echo; it may carry only WebSockets, which is enough", "")
        case nil:
            let hint = "a proxy passes the upgrade but not the data after it; turn off its buffering and enable WebSockets"
            return ((), .fail, "the server's echo did not arrive: timed out", hint)
        }
    }

    private func compareClocks(_ date: Int64) {
        guard !hasClock else { return }
        hasClock = true
        // The server's has no fractions.
        let difference = Int64(SystemClock.unixNanoseconds / 1_000_000_000) - date
        let isClose = (-2...3).contains(difference)
        let words = difference < 0 ? "\(-difference) s behind" : "\(difference) s ahead of"
        report.add(
            "clock", isClose ? .ok : .warn, isClose ? "as the server's" : "\(words) the server's",
            hint: isClose ? "" : "synchronize both clocks with NTP; tokens and certificates depend on the right time")
    }

    private func judge(_ upgraded: Upgraded, _ name: String) {
        let isOffered = upgraded.pool != nil && upgraded.credential != nil
        switch (config.connect.transport, isOffered) {
        case (.mux, _): report.add(name, .ok, "mux: set by connect.transport")
        case (_, true):
            let most = upgraded.pool.map { ": at most \($0.connectionsMax) connections beside the session, \($0.idleMax) of them idle" }
            report.add(name, .ok, "direct\(most ?? "")")
        case (.direct, false): report.add(name, .fail, "the server does not offer the direct transport")
        case (.auto, false) where upgraded.wasRewritten:
            report.add(name, .note, "mux: an HTTP proxy or load balancer is in front of the server")
        case (.auto, false):
            report.add(
                name, .note,
                "mux: the server does not offer direct (upstream.direct.enabled is false there, a quota limits streams, or a proxy drops X-Piko-Transport)")
        }
    }

    private func judgeSplicing(_ upgraded: Upgraded, _ listener: ListenerConfig) {
        let splicing = Splicing(upgraded, isSecure: url.isSecure, isZeroCopy: listener.isZeroCopy)
        let verdict: Diagnosis.Verdict = listener.isZeroCopy && !splicing.isSpliced ? .warn : .ok
        report.add("\(prefix)\(listener.endpointID): splice", verdict, "\(splicing.isSpliced ? "yes" : "no"): \(splicing.reason)")
    }

    // MARK: A service

    private func lookAtUDPService(_ name: String, _ found: [Destination]) {
        for case .network(let address) in found where !probe.refusesDatagram(address) {
            return report.add(name, .note, "\(address) did not refuse an empty datagram; UDP has no handshake that could show more")
        }
        let addresses = found.map(\.description).joined(separator: ", ")
        report.add(name, .fail, "nothing receives UDP at \(addresses)", hint: "start the service, or check its port and protocol")
    }

    private func lookAtService(_ listener: ListenerConfig, _ credentials: TLSContext?) {
        let name = "\(listener.endpointID): service"
        let address = listener.address
        let isHTTP = listener.protocol == .http
        let rest = (credentials == nil ? [] : ["\(name) TLS"]) + (isHTTP ? ["\(name) HTTP"] : [])
        let found: [Destination]
        if let socket = address.unixSocket {
            found = [.unix(socket)]
        } else {
            switch probe.resolve(address.host, address.port) {
            case .success(let addresses): found = addresses.map { .network($0) }
            case .failure(let error):
                report.add(name, .fail, error.description)
                return skip(rest, "its name can't be resolved")
            }
        }
        if listener.protocol == .udp { return lookAtUDPService(name, found) }
        guard let stream = connect(name, found) else { return skip(rest, "it can't be reached") }
        var channel: Channel = stream
        if let target = context.target(credentials, host: address.host) {
            let offered = isHTTP && listener.serviceVersion != .one ? target.withHTTP2 : target
            guard let secured = handshake("\(name) TLS", stream, offered, advice: TLSAdvice.forService) else {
                return skip(isHTTP ? ["\(name) HTTP"] : [], "there is no TLS connection")
            }
            channel = secured
        }
        guard isHTTP else { return probe.close(channel) }
        let path = address.pathPrefix + "/"
        add("\(name) HTTP") {
            let isPlain = credentials == nil
            if (channel as? TLSChannel)?.agreedOnHTTP2 ?? (listener.serviceVersion == .two) {
                if probe.speaksHTTP2(channel) { return ((), .ok, "speaks HTTP/2", "") }
                return ((), .fail, "does not speak HTTP/2", "use http_version auto and an http address")
            }
            let (status, failure) = probe.head(channel, host: address.hostField, path: path)
            if listener.serviceVersion == .two { return ((), .fail, "does not offer HTTP/2", "use http_version auto") }
            if status == nil, isPlain, let again = probe.connect(found).1, probe.speaksHTTP2(again) {
                if listener.serviceVersion == .one { return ((), .fail, "speaks HTTP/2 only", "remove http_version") }
                return ((), .ok, "speaks HTTP/2 only: gRPC calls work, other requests need http_version 2", "")
            }
            guard let status else { return ((), .fail, failure, "is this an HTTP service? For other protocols, use a tcp listener") }
            let isGood = status < 500
            return ((), isGood ? .ok : .warn, "HEAD \(path): status \(status), over HTTP/1.1", isGood ? "" : "the service itself reports an error; check its log")
        }
    }
}
