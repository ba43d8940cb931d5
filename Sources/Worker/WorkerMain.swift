// The worker's entry: it gives up what it does not need, makes a loop, and takes the control socket that the supervisor left
// as descriptor 3. Not meant to be started by hand.
//
// The order: what reads files first, then privileges go, then the loop is made, then every system call goes that the loop
// has no need of. The first byte from outside is read after all that.

import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import Glibc
import PikoMemory
import PikoReactor
import PikoTelemetry

/// `piko-worker`.
@main
enum WorkerMain {
    /// Where the supervisor puts the control socket.
    static let controlDescriptor: Int32 = 3

    static func main() {
        guard let options = WorkerOptions(Array(ProgramEnvironment.arguments.dropFirst())) else {
            var line = ByteBuffer()
            line.append("piko-worker is started by piko-supervisor; see piko server --help\n")
            InheritedOutput.write(descriptor: 2, bytes: line.span)
            exit(2)
        }
        var limits = LoopLimits()
        limits.pipesMax = DescriptorGuard.budget.pipesMax
        signal(SIGPIPE, SIG_IGN)
        // A terminal's ^C and a service manager's SIGTERM often go to the whole group. When a worker ends is up to its
        // supervisor, which drains it first.
        for number in [SIGINT, SIGTERM, SIGHUP, SIGUSR2] { signal(number, SIG_IGN) }
        do {
            // Without a filter, whoever asks the Swift runtime for its own report of crashes (SWIFT_BACKTRACE) gets it: it
            // needs a second process.
            let ownReport = options.isFiltered || ProgramEnvironment.variables["SWIFT_BACKTRACE"] == nil
            try StackReport.install(json: !ProgramEnvironment.isTerminal(2), crashes: ownReport)
            TLSContext.reuseRecordBuffers()
            // Libraries that read files do so now.
            Heap.followLoad()
            _ = MemoryGuard.budget
            MessageAuthentication.prepare()
            TLSContext.prepare()
            VerificationKey.prepare()
            let sink = StandardErrorSink.shared
            try Confinement.dropPrivileges(options.user)
            let loop = try Loop(backend: options.backend, limits: limits)
            sink.attach(to: loop)
            if options.isFiltered, try !Confinement.filterSystemCalls() {
                makeLog().info(.server, "no filter of system calls in this build")
            }
            let control = try ControlClient(loop, descriptor: OwnedDescriptor(controlDescriptor))
            loop.run()
            if control.failure == nil { control.worker?.reportLastVisits() }
            // Sends the last answers.
            if control.failure == nil { loop.runTurn(until: loop.now) }
            control.worker?.telemetry.flush()
            if let failure = control.failure { fail(failure) }
        } catch {
            fail("\(error)")
        }
    }

    /// Ends with a line in the log. There may be no configuration that says how it should look.
    private static func fail(_ reason: String) -> Never {
        makeLog().error(.server, "worker cannot go on") {
            $0.field("pid", Int(System.processIdentifier))
            $0.field("err", reason)
        }
        exit(1)
    }

    private static func makeLog() -> Logger {
        let settings = LogSettings(format: ProgramEnvironment.isTerminal(2) ? .human : .json)
        return Logger(settings: settings, clock: { SystemClock.unixNanoseconds }, sink: StandardErrorSink.shared)
    }
}

/// What the supervisor's command line says.
struct WorkerOptions: Equatable {
    var backend = BackendChoice.auto
    /// Who to become; nil: nobody else.
    var user: UserIdentity?
    var isFiltered = true

    /// Nil for anything that a supervisor of this version does not write.
    init?(_ words: [String]) {
        guard words.count.isMultiple(of: 2) else { return nil }
        for index in stride(from: 0, to: words.count, by: 2) {
            let value = words[index + 1]
            switch words[index] {
            case "--io-backend":
                guard let choice = BackendChoice(rawValue: value) else { return nil }
                backend = choice
            case "--user":
                guard let identity = UserIdentity(text: value) else { return nil }
                user = identity
            case "--seccomp":
                guard let wanted = Bool(value) else { return nil }
                isFiltered = wanted
            default: return nil
            }
        }
        if words.first != "--io-backend" { return nil }
    }
}
