// What the screen says: the listeners' state, current problems, and the latest requests with their statistics.

internal import PikoBase
internal import PikoConfig
internal import PikoJSON
internal import PikoTelemetry

/// The facts behind the live screen and its plain variant.
struct ScreenState {
    typealias Fact = ScreenLayout.Fact

    private static let requestsMax: Int = 200
    private static let listenersMax: Int = 4
    private static let noticesMax: Int = 2

    var listeners: [ListenerWatch] = []
    var connect: AgentConfig.Connect = AgentConfig.Connect()
    var inspectorURL: String?
    /// Replaces the connection's state once the agent is stopping.
    var ending: String?
    var runningCount: Int = 0
    /// Oldest first.
    private(set) var requests: ArraySlice<RequestLine> = []
    private(set) var latencies: LatencyHistogram = LatencyHistogram()
    private(set) var finishedCount: Int = 0
    private var failedCount: Int = 0
    private var notices: [(message: String, text: String)] = []

    mutating func add(_ request: RequestLine) {
        runningCount -= 1
        if request.status >= 500 { failedCount += 1 }
        // The lifetime of a WebSocket is not a latency.
        if request.status != 101, let duration: Duration = request.duration { latencies.add(duration) }
        finishedCount += 1
        requests.append(request)
        if requests.count > Self.requestsMax { requests.removeFirst() }
    }

    /// Shows a warning or an error from the log, unless the screen already says the same in its own words.
    mutating func add(log line: JSONValue) {
        guard let message: String = line["msg"]?.string else { return }
        let cure: [String: String] = ["service is healthy": "service is not healthy", "reloaded": "reload failed, nothing changed"]
        notices.removeAll { $0.message == message || $0.message == cure[message] }
        let isAboutTunnel: Bool = line["subsystem"]?.string == "client" && line["addr"] != nil
        let isAboutService: Bool =
            line["subsystem"]?.string == "proxy.http" && message != "response refused" || message == "service unreachable"
        guard ["warn", "error"].contains(line["level"]?.string), !isAboutTunnel, !isAboutService else { return }
        let details: [String] = ["key", "addr", "err", "reason", "hint"].compactMap { line[$0]?.string }
        notices = (notices + [(message, ([message] + details).joined(separator: ": "))]).suffix(Self.noticesMax)
    }

    var facts: [Fact] {
        var facts: [Fact] = [status]
        for listener in listeners.prefix(Self.listenersMax) {
            facts += [address(of: listener)] + access(to: listener) + [Fact("Service", listener.target)]
        }
        if listeners.count > Self.listenersMax {
            facts.append(Fact("More", "\(listeners.count - Self.listenersMax) listeners are not shown"))
        }
        return facts + remarks
    }

    /// The facts that go with `rows`.
    var summary: [Fact] { [status] + remarks }

    /// Every listener, with all its addresses.
    var rows: [OnlineTable.Row] {
        listeners.map { listener in
            // Only the server knows whether an unguarded TCP or UDP endpoint without an address has a public port.
            let knowsAccess = listener.isHTTP || !listener.guards.isEmpty || !listener.addresses.isEmpty
            let notes = knowsAccess ? access(to: listener).map { "\($0.label): \($0.text)" } : []
            return OnlineTable.Row(
                name: listener.endpoint, address: listener.isConnected() ? address(of: listener).text : "not connected",
                otherAddresses: Array(listener.addresses.dropFirst()), notes: notes)
        }
    }

    private var remarks: [Fact] {
        var facts: [Fact] = []
        if let inspectorURL { facts.append(Fact("Inspector", inspectorURL)) }
        if let failure: String = listeners.lazy.compactMap(\.failure).first { facts.append(Fact("Problem", failure, .bad)) }
        for (host, reason) in listeners.flatMap(\.uncertifiedHosts).filter({ !$0.reason.isEmpty }).prefix(Self.listenersMax) {
            facts.append(Fact("Problem", "No certificate for \(host): \(reason)", .bad))
        }
        if let problem: String = listeners.lazy.compactMap(\.serviceProblem).first { facts.append(Fact("Problem", problem, .bad)) }
        return facts + notices.map { Fact("Warning", $0.text, .warning) }
    }

    var statistics: Fact {
        let times: [String] = [50, 99].map { "p\($0) \(TerminalText.duration(latencies.percentile(Double($0) / 100)))" }
        let counts: [String] = ["\(finishedCount) done", "\(failedCount) failed", "\(runningCount) running"]
        return Fact("Requests", (counts + (latencies.count > 0 ? times : [])).joined(separator: ", "))
    }

    private var status: Fact {
        if let ending { return Fact("Status", ending, .warning) }
        let waiting: ListenerWatch? = listeners.first { !$0.isConnected() }
        if let waiting { return Fact("Status", "connecting to \(waiting.server.isEmpty ? "the server" : waiting.server)", .warning) }
        if listeners.contains(where: { !$0.uncertifiedHosts.isEmpty }) { return Fact("Status", "waiting for a certificate", .warning) }
        return Fact("Status", "online at \(listeners.first?.server ?? "")", .good)
    }

    /// The agent knows only its own guards. The server's operator may add rules.
    private func access(to listener: ListenerWatch) -> [Fact] {
        if listener.guards.isEmpty {
            guard listener.isConnected() else { return [] }
            let isPublic = listener.isHTTP || !listener.addresses.isEmpty || listener.passThroughAddress != nil
            if isPublic, listener.clientsNeedToken { return [Fact("Access", "clients with a token", .good)] }
            return [Fact("Access", isPublic ? "public, unless the server restricts it" : "clients that the server admits")]
        }
        let text = "protected by " + listener.guards.joined(separator: " and ")
        guard let link = listener.service?.settings.link?.link else { return [Fact("Access", text, .good)] }
        guard link.secondsLeft > 0 else { return [Fact("Access", "closed: the secret link has expired; restart for a new one", .bad)] }
        let access = Fact("Access", "\(text) until \(TerminalText.localTime(link.end))", .good)
        guard listener.isConnected(), listener.uncertifiedHosts.isEmpty || !listener.addresses.isEmpty else { return [access] }
        return [Fact("Link", link.url(at: listener.addresses.first ?? "https://HOST"), .strong), access]
    }

    /// The default proxy port, for a server that names no public URL. Nil on port 443, where a host name selects the clients' entrance.
    static func assumedClientURL(of server: ServerURL) -> String? {
        server.port == 443 ? nil : ServerURL(host: server.host, port: 8000, isSecure: server.isSecure).settingText
    }

    /// The address, or a command that reaches the endpoint.
    private func address(of listener: ListenerWatch) -> Fact {
        if let url: String = listener.addresses.first { return Fact("Address", url, .strong) }
        if let host = listener.uncertifiedHosts.first?.host { return Fact("Address", "not ready (\(host))", .warning) }
        guard listener.isConnected(), let server: ServerURL = connect.servers.first else { return Fact("Endpoint", listener.endpoint) }
        let udp = listener.isUDP ? " --udp" : ""
        if !listener.isHTTP, let profile: String = Login.name(ofTokenFile: connect.token.file) {
            if let address: String = listener.passThroughAddress { return Fact("Address", address, .strong) }
            return Fact(
                "Try", "piko connect \(listener.endpoint) 9000\(udp)" + (profile == "default" ? "" : " --profile \(profile)"), .strong)
        }
        guard let url = listener.clientURL ?? Self.assumedClientURL(of: server) else { return Fact("Endpoint", listener.endpoint) }
        let tenant: String = connect.token.tenantID
        let command: String =
            listener.isHTTP
            ? "curl -H 'x-piko-endpoint: \(listener.endpoint)' \(url)" + (tenant.isEmpty ? "" : " -H 'x-piko-tenant-id: \(tenant)'")
            : "piko connect \(listener.endpoint) 9000\(udp) --connect.url \(url)" + (tenant.isEmpty ? "" : " --connect.tenant-id \(tenant)")
        return Fact("Try", command, .strong)
    }
}
