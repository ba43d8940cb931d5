// Checks now and then whether a listener's service is there: by a connection, by a request that it answers with 200 to 399, or by
// gRPC's health check.

internal import PikoBase
internal import PikoConfig
internal import PikoReactor
internal import PikoTransport
internal import PikoTunnels
internal import PikoWire

/// The checks of one service.
final class HealthCheck {
    private let config: HealthConfig
    private let host: String
    private let dialer: Dialer
    private let tls: TLSTarget?
    private let isHTTP2: Bool
    /// Whether the TLS handshake chooses the version, as it does for forwarded requests.
    private let negotiates: Bool
    private var machine: HealthMachine
    private var timer: CallbackTimer?
    private var dial: ServiceDial?
    /// The service's connections that must give way to a check. Nil for a TCP listener.
    private let parked: ParkedConnections?
    private var wait: ParkedConnections.Wait?
    private var channel: Channel?
    /// Covers both the dial and the request, so the HTTP client needs no deadline of its own.
    private var deadline: CallbackTimer?
    /// Told when the service is healthy or not any more, and why not.
    private let changed: (_ isHealthy: Bool, _ isFirst: Bool, _ reason: String) -> Void

    /// `host`: what a request's `Host` says.
    init(
        _ config: HealthConfig, _ dialer: Dialer, tls: TLSTarget?, host: String, version: HTTPVersionChoice = .auto,
        parked: ParkedConnections? = nil, changed: @escaping (_ isHealthy: Bool, _ isFirst: Bool, _ reason: String) -> Void
    ) {
        self.config = config
        self.dialer = dialer
        // The kernel answers a check that only connects.
        self.parked = config.path.isEmpty ? nil : parked
        isHTTP2 = version == .two || config.isGRPC
        negotiates = version == .auto && !config.path.isEmpty
        self.tls = isHTTP2 || negotiates ? tls?.withHTTP2 : tls
        self.host = host
        self.changed = changed
        machine = HealthMachine(fall: config.fall, rise: config.rise)
        timer = CallbackTimer(dialer.loop) { [unowned self] in check() }
        deadline = CallbackTimer(dialer.loop) { [unowned self] in finish("no answer in \(config.timeout.settingText)") }
    }

    var isHealthy: Bool { machine.isHealthy ?? true }

    func start() { check() }

    func stop() {
        timer?.cancel()
        timer = nil
        close()
    }

    private func check() {
        deadline?.schedule(after: config.timeout)
        wait = parked?.beginWait()
        dial = ServiceDial(replacing: parked) { [dialer, tls, config] in
            ChannelDial(dialer, tls: tls, timeout: config.timeout, prepare: { _ in }, completion: $0)
        } completion: { [unowned self] result in
            dial = nil
            switch result {
            case .failure(let error): finish(error.description)
            case .success(let channel):
                self.channel = channel
                if config.path.isEmpty, !config.isGRPC { return finish(nil) }
                let usesHTTP2 = isHTTP2 || negotiates && (channel as? TLSChannel)?.agreedOnHTTP2 == true
                guard usesHTTP2, let stream = HTTP2Connection.openSingle(dialer.loop, over: channel) else { return ask(channel) }
                self.channel = stream
                if config.isGRPC { call(stream) } else { ask(stream) }
            }
        }
    }

    private func call(_ stream: Channel) {
        let client = HTTPClient(dialer.loop, deadline: .never, bytesMax: GRPCHealth.responseBytesMax)
        client.isEnough = { GRPCHealth.verdict($0) != nil }
        client.send(GRPCHealth.request(host: host, service: config.grpcService), over: stream) { [unowned self] outcome in
            switch outcome.map(GRPCHealth.verdict) {
            case .success(.serving?): finish(nil)
            case .success(.failed(let reason)?): finish(reason)
            case .failure(.invalid(let error)): finish("the answer is not valid: \(error.reason)")
            case .failure(.broken), .success(nil): finish("no answer over HTTP/2; is this a gRPC service?")
            case .failure(let failure): finish(failure.description)
            }
        }
    }

    private func ask(_ channel: Channel) {
        let client = HTTPClient(dialer.loop, deadline: .never)
        client.isEnough = { _ in true }
        client.send(ClientRequest(.get, config.path, host: host, fields: ["User-Agent: piko-health"]), over: channel) { [unowned self] in
            switch $0 {
            case .success(let response): finish((200..<400).contains(response.status) ? nil : "status \(response.status)")
            case .failure(let failure): finish(failure.description)
            }
        }
    }

    /// `failure`: why the check is bad; nil: it is good.
    private func finish(_ failure: String?) {
        close()
        let isFirst = machine.isHealthy == nil
        let isNews = machine.note(isGood: failure == nil)
        timer?.schedule(after: config.interval)
        if isNews { changed(failure == nil, isFirst, failure ?? "") }
    }

    private func close() {
        deadline?.cancel()
        dial?.cancel()
        dial = nil
        wait = nil
        let old = channel
        channel = nil
        // It may be within a call of its own.
        old?.delegate = nil
        old?.close()
    }
}
