// A UDP listener's service. It finds the service's addresses, and gives each stream of the tunnel to `ServiceFlows`.

import PikoBase
import PikoConfig
import PikoDatagrams
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTunnels
import PikoWire

/// Serves the streams of a UDP listener.
final class UDPService: TunnelService {
    /// A stream as its session or data connection sees it.
    private final class Served: DrainableConnection {
        var stream: FrameStream?

        func finishSoon() { stream?.leave() }
    }

    private let endpoint: String
    private let address: ServiceAddress
    private let context: ProgramContext
    private let flows: ServiceFlows
    /// Listeners that use it. One that replaces another in a reload goes on with the same flows.
    private var users = 1
    private var warning = WarningLimit()
    private var resolution: Resolution?
    private lazy var refresher = CallbackTimer(context.loop) { [unowned self] in resolve() }

    init(_ listener: ListenerConfig, _ context: ProgramContext) {
        (endpoint, address, self.context) = (listener.endpointID, listener.address, context)
        flows = ServiceFlows(context.datagrams)
        super.init()
        flows.noteProblem = { [weak self] in self?.report(ofFlow: $0) }
        let literals = Dialer.literals(host: address.host, port: address.port)
        if literals.isEmpty { resolve() } else { use(literals) }
    }

    /// This service for one more listener, if that has the same endpoint and address.
    func shared(with listener: ListenerConfig) -> UDPService? {
        guard listener.protocol == .udp, listener.endpointID == endpoint, listener.address == address else { return nil }
        users += 1
        return self
    }

    override func serve(_ stream: consuming IncomingStream) {
        let (served, owner) = (Served(), stream.owner)
        owner.add(served)
        owner.exchangeBegan()
        owner.becameRaw()
        served.stream = flows.serve(stream.channel, early: stream.early.span) { owner.remove(served) }
    }

    override func close() {
        users -= 1
        guard users == 0 else { return }
        refresher.cancel()
        resolution.take()?.cancel()
        flows.close()
    }

    /// Without an answer, the previous addresses stay. A name that is gone loses them, because they may go to a private neighbour.
    private func resolve() {
        resolution = context.resolver.resolve(host: address.host, port: address.port) { [self] result in
            refresher.schedule(after: .seconds(10))
            switch result {
            case .success(let found):
                if unreachableReason.hasPrefix("lookup ") { report(nil) }
                use(found)
            case .failure(let error):
                if error.kind == .noSuchName { flows.use([]) }
                report("lookup \(address.host): \(error)")
            }
        }
    }

    private func use(_ found: [SocketAddress]) {
        let permitted = found.filter { address.allowed?.contains($0.ip, port: $0.port) ?? true }
        flows.use(permitted)
        if permitted.isEmpty { report("the address is outside the device's control.allow_addrs") }
    }

    private func report(ofFlow problem: String?) {
        guard let problem else { return report(nil) }
        if problem != unreachableReason { warn(problem) }
        noteFailedClient(at: context.loop.now, reason: problem)
    }

    private func report(_ problem: String?) {
        note(isUnreachable: problem != nil, reason: problem ?? "")
        if let problem { warn(problem) }
    }

    private func warn(_ problem: String) {
        guard warning.isDue(context.loop.now) else { return }
        context.logger.warn(.proxy, "service unreachable") {
            $0.field("endpoint-id", endpoint)
            $0.field("addr", address.settingText)
            $0.field("err", problem)
            if let hint = ContainerAdvice.hint(for: address.settingText) { $0.field("hint", hint) }
        }
    }
}
