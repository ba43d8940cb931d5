// What `agent` and `forward` have in common: the loop, the log, the resolver, the signals, and how a process ends.

internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoDatagrams
internal import Glibc
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTransport
internal import PikoTunnels

/// Why a program can't start.
struct ProgramError: Error, Equatable, CustomStringConvertible {
    var description: String
    /// The exit status: 2 for a usage error.
    var status: Int32

    init(_ description: String, status: Int32 = 1) {
        self.status = status
        self.description = description
    }
}

/// The surroundings of a running program.
final class ProgramContext {
    let tunnels: TunnelContext
    var loop: Loop { tunnels.loop }
    var logger: Logger { tunnels.logger }
    var resolver: Resolver { tunnels.resolver }
    var secure: TLSEngine { tunnels.secure }
    /// Each flow takes a descriptor, and one of the machine's 28,000 ephemeral ports.
    private(set) lazy var datagrams = DatagramContext(
        loop, counters: Counters(), flowsMax: min(24_576, System.raiseDescriptorLimit() / 2, tunnels.memory.plan.socketsMax))
    /// Until when slow readers may take their last bytes after the loop has stopped. A signal to end cuts that short.
    private var deliveryDeadline: Instant?
    /// The exit status once the loop has stopped.
    private var status: Int32 = 0
    private var lingerMax = Duration.zero
    private var signals: SignalSource?

    init(backend: IOBackend, log: LogConfig, format: LogFormat? = nil, sink: LogSink = StandardErrorSink.shared) throws(ProgramError) {
        let settings = LogSettings(
            level: log.level, subsystems: log.subsystems, format: format ?? (ProgramEnvironment.isTerminal(2) ? .human : .json))
        let logger = Logger(settings: settings, clock: { SystemClock.unixNanoseconds }, sink: sink)
        do {
            let memory = MemoryPlan(bytes: MemoryLimit.ofProcess)
            tunnels = TunnelContext(loop: try Loop(backend: BackendChoice(backend)), logger: logger, memory: memory)
            tunnels.explain = Invite.explain
        } catch {
            throw ProgramError("\(error)")
        }
    }

    /// TLS towards the host, with those settings; nil: none.
    func target(_ context: TLSContext?, host: String) -> TLSTarget? {
        tunnels.target(context, host: host)
    }

    /// Says which proxy is on the way, and who named it: the environment may do so without anybody's thinking of it. A file that
    /// can't be read is told of by the connection that needs it.
    func announce(_ routes: [ProxyRoute]) {
        var announced: Set<String> = []
        for route in routes {
            guard let proxy = try? route.proxy(), announced.insert(proxy.proxy.authority).inserted else { continue }
            logger.info(.main, "connecting through a proxy") {
                $0.field("proxy", proxy.proxy.authority)
                $0.field("from", proxy.source)
            }
        }
    }

    /// Calls `handler` for each of the signals, by default those that end a program.
    func watchSignals(_ numbers: [Int32] = [SIGTERM, SIGINT], _ handler: @escaping (Int32) -> Void) throws(ProgramError) {
        let logger = logger
        do {
            signals = try SignalSource(loop, signals: numbers) { [weak self] number in
                logger.info(.main, "received signal") { $0.field("signal", Self.name(number)) }
                if number == SIGTERM || number == SIGINT { self?.deliveryDeadline = nil }
                handler(number)
            }
        } catch {
            throw ProgramError("\(error)")
        }
    }

    private static func name(_ signal: Int32) -> String {
        switch signal {
        case SIGTERM: "terminated"
        case SIGINT: "interrupt"
        case SIGHUP: "hangup"
        case SIGUSR2: "user defined signal 2"
        default: "\(signal)"
        }
    }

    /// Runs until `end`, and sends what is queued then; the exit status.
    func run() -> Int32 {
        logger.info(.main, "started") {
            $0.field("version", BuildInfo.version)
            $0.field("io_backend", loop.backendDescription)
        }
        if let warning = loop.backendWarning { logger.warn(.main, "io_uring is unavailable") { $0.field("hint", warning) } }
        StandardErrorSink.shared.attach(to: loop, memoryBytes: MemoryLimit.ofProcess)
        loop.run()
        tunnels.sendRest(within: lingerMax) { deliveryDeadline }
        return status
    }

    /// Lets `run` return with this status, once the connections that were closed in good order have sent what was queued
    /// and seen their peers' end, but after `lingerMax` at the latest.
    func end(_ status: Int32, lingerMax: Duration, deliveryDeadline: Instant? = nil) {
        self.deliveryDeadline = deliveryDeadline
        self.status = status
        self.lingerMax = lingerMax
        loop.stop()
    }
}
