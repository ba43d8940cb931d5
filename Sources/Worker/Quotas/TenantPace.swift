// A tenant's limit of bytes a second (`limits.max_byte_rate`). All workers charge what they carry to the same account in shared memory. Whoever is
// ahead of it pauses: running transfers between two reads, and new requests before they are sent on.

import PikoBase
import PikoMemory
import PikoReactor
import PikoTransport

/// How many bytes a tenant may have carried in a second.
struct ByteRate: Equatable {
    var subject: QuotaSubject
    var perSecond: UInt32
}

/// The pace of one connection.
final class TenantPace: TransferPace {
    let rate: ByteRate
    private let quotas: QuotaAccount
    private let loop: Loop
    private let telemetry: WorkerTelemetry
    private var timer: CallbackTimer?
    private var goOn: (() -> Void)?

    /// How long a new request waits at most for what others of its tenant have carried.
    static let pauseMax = Duration.seconds(10)

    init(_ rate: ByteRate, _ quotas: QuotaAccount, _ loop: Loop, _ telemetry: WorkerTelemetry) {
        self.rate = rate
        self.quotas = quotas
        self.loop = loop
        self.telemetry = telemetry
    }

    deinit { timer?.cancel() }

    /// How long a new request has to wait.
    var pause: Duration { charge(0) }

    private func charge(_ bytes: Int) -> Duration {
        let ahead = quotas.charge(UInt64(bytes), perSecond: rate.perSecond, to: rate.subject, now: loop.now.nanoseconds)
        return .nanoseconds(Int64(clamping: ahead))
    }

    func carried(_ bytes: Int, goOn: @escaping () -> Void) -> Bool {
        let pause = charge(bytes)
        guard pause > .zero else { return false }
        if self.goOn == nil { telemetry.transferSlowed() }
        self.goOn = goOn
        let timer = timer ?? CallbackTimer(loop) { [unowned self] in over() }
        self.timer = timer
        timer.schedule(after: pause)
        return true
    }

    private func over() {
        let told = goOn
        goOn = nil
        told?()
    }
}
