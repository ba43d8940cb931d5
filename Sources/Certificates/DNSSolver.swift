// The two ways to publish a TXT record for dns-01: our own name server in a helper process, or the operator's hook.

import Glibc
import PikoBase
import PikoConfig
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Keeps the name server running and tells it the records.
final class DNSSolver {
    /// Why the name server is not running, if it should.
    private(set) var failure: String?
    private let loop: Loop
    private let log: Logger
    private let program: () -> HelperProcess.Program
    private var address = ""
    private var isFiltered = true
    private var helper: HelperProcess?
    private var records = ChallengeRecords()
    private var unconfirmed = 0
    private lazy var restarter = CallbackTimer(loop) { [unowned self] in start() }

    private static let hookTimeMax = Duration.seconds(180)

    init(_ loop: Loop, log: Logger, program: @escaping () -> HelperProcess.Program) {
        self.loop = loop
        self.log = log
        self.program = program
    }

    /// Whether the name server, if there is one, has all records.
    var isCurrent: Bool { address.isEmpty || helper != nil && unconfirmed == 0 }

    /// An empty address stops the name server.
    func listen(at address: String, isFiltered: Bool = true) {
        guard address != self.address || isFiltered != self.isFiltered else { return }
        (self.address, self.isFiltered) = (address, isFiltered)
        helper.take()?.stop()
        restarter.cancel()
        failure = nil
        if !address.isEmpty { start() }
    }

    func serve(_ values: [String: [String]], server: String) {
        guard values != records.values || server != records.server else { return }
        (records.values, records.server) = (values, server)
        unconfirmed += 1
        helper?.send(records.json.documentBytes)
    }

    private func start() {
        do throws(SystemError) {
            try launch()
            failure = nil
        } catch {
            let text = "cannot answer DNS at acme.dns.bind_addr \(address): \(error); "
            // Right after an upgrade, the previous helper may still have the port.
            if failure == nil { log.warn(.server, "cannot start the name server; retrying") { $0.field("err", error.description) } }
            failure = text + Self.advice(for: error)
            restarter.schedule(after: .seconds(1))
        }
    }

    private static func advice(for error: SystemError) -> String {
        switch error.code {
        case EADDRNOTAVAIL: ACMEConfig.ownAddressAdvice
        case EADDRINUSE: "stop the program that has the port, or name only one of this machine's addresses"
        case EACCES: "let the server bind the port (CAP_NET_BIND_SERVICE)"
        default: "the server keeps trying"
        }
    }

    private func launch() throws(SystemError) {
        let candidates: [SocketAddress] =
            switch (try? BindAddress(settingText: address)).map(BindPlan.init) {
            case .firstOf(let all), .allOf(let all): all
            case .lookUp, nil: []
            }
        var failure = SystemError(code: 22, call: "bind")
        for candidate in candidates {
            do throws(SystemError) {
                let datagrams = try DatagramSocket.bind(candidate)
                let streams = try Listener.bind(candidate)
                helper = try HelperProcess(
                    loop, program(), arguments: [ACMEHelper.dnsWord], lending: [datagrams.raw, streams.raw],
                    environment: isFiltered ? [] : ["\(ACMEHelper.unfilteredVariable)=true"], bytesMax: 1_024
                ) { [unowned self] in heard($0) }
                unconfirmed = 1
                helper?.send(records.json.documentBytes)
                return
            } catch {
                failure = error
            }
        }
        throw failure
    }

    private func heard(_ message: [UInt8]?) {
        guard message == nil else { return unconfirmed -= 1 }
        log.warn(.server, "the name server has ended; starting it again")
        helper.take()?.stop()
        restarter.schedule(after: .seconds(1))
    }

    /// Runs the hook as the server's own user, because it needs the operator's credentials. `done` gets the failure, if any.
    func run(hook: String, _ verb: String, _ challenge: Challenge, done: @escaping (String?) -> Void) {
        let arguments = [hook, verb, "_acme-challenge.\(challenge.host)", challenge.digest]
        var description = ProcessDescription(path: hook, arguments: arguments, environment: ProgramEnvironment.strings)
        description.diesWithParent = true
        var child: ChildProcess?
        let timer = CallbackTimer(loop) { child?.signal(EndSignal.kill) }
        do throws(SystemError) {
            child = try ChildProcess.spawn(loop, description) { status in
                let outcome = timer.isScheduled ? "ended with \(status)" : "took longer than 3 minutes"
                timer.cancel()
                child = nil
                done(status == .exited(0) ? nil : "acme.dns.hook \(hook) \(verb) \(outcome); run it by hand to see why")
            }
            timer.schedule(after: Self.hookTimeMax)
        } catch {
            done("acme.dns.hook: \(error); it must be an executable file")
        }
    }
}
