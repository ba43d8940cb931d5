// Checks now and then whether a listener's service is there: by a connection, by a request that it answers with 200 to 399, or by
// gRPC's health check.

internal import PikoBase
internal import PikoConfig
internal import PikoMemory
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
    private var machine: HealthMachine
    private var timer: CallbackTimer?
    private var dial: ChannelDial?
    private var channel: Channel?
    private var deadline: CallbackTimer?
    /// Told when the service is healthy or not any more, and why not.
    private let changed: (_ isHealthy: Bool, _ isFirst: Bool, _ reason: String) -> Void

    /// `host`: what a request's `Host` says.
    init(
        _ config: HealthConfig, _ dialer: Dialer, tls: TLSTarget?, host: String, isHTTP2: Bool = false,
        changed: @escaping (_ isHealthy: Bool, _ isFirst: Bool, _ reason: String) -> Void
    ) {
        self.config = config
        self.dialer = dialer
        self.isHTTP2 = isHTTP2 || config.isGRPC
        self.tls = self.isHTTP2 ? tls?.withHTTP2 : tls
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
        dial = ChannelDial(dialer, tls: tls, timeout: config.timeout, prepare: { _ in }) { [unowned self] result in
            dial = nil
            switch result {
            case .failure(let error): finish(error.description)
            case .success(let channel):
                self.channel = channel
                if config.path.isEmpty, !config.isGRPC { return finish(nil) }
                guard isHTTP2, let stream = HTTP2Connection.openSingle(dialer.loop, over: channel) else { return ask(channel) }
                self.channel = stream
                if config.isGRPC { call(stream) } else { ask(stream) }
            }
        }
    }

    private func call(_ stream: Channel) {
        stream.delegate = GRPCHealthReader { [unowned self] in finish($0) }
        let request = GRPCHealth.request(host: host, service: config.grpcService)
        stream.write(request.span)
        stream.resumeReading()
    }

    private func ask(_ channel: Channel) {
        let reader = HeadReader()
        reader.done = { [unowned self, unowned reader] in
            guard let status = reader.status else { return finish(reader.failure) }
            finish((200..<400).contains(status) ? nil : "status \(status)")
        }
        channel.delegate = reader
        channel.write(
            "GET \(config.path) HTTP/1.1\r\nHost: \(host)\r\nUser-Agent: piko-health\r\nConnection: close\r\n\r\n".utf8Span.span)
        channel.resumeReading()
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
        let old = channel
        channel = nil
        // It may be within a call of its own.
        old?.delegate = nil
        old?.close()
    }
}
