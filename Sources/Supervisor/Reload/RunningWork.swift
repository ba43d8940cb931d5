// Lets work that an exec would destroy finish before the node is handed over.
//
// A CA validates a challenge once, and a provider redeems a login's code once, so the next program could repeat neither. New orders wait
// in the storage. New logins wait in the workers, which ask the next program. A running disconnect would get the
// upgrade's answer.

import PikoBase
import PikoReactor
import PikoTelemetry

/// Waits for certificate challenges first, and then for logins, because visitors notice that second wait.
final class RunningWork: UpgradeStep {
    private let parts: NodeParts
    private let logins: LoginService
    private let certificates: CertificateKeeper
    private let disconnects: DisconnectService
    private var deadline: Instant = .never
    private var mayRefuse: Bool = true
    private var done: ((String?) -> Void)?
    private lazy var timer: CallbackTimer = CallbackTimer(parts.loop) { [unowned self] in advance() }

    /// With the trial run and the logins' own limit, this stays below the time that `piko server upgrade` waits.
    private static let challengeTime: Duration = .seconds(45)
    private static let step: Duration = .milliseconds(10)

    init(_ parts: NodeParts, logins: LoginService, certificates: CertificateKeeper, disconnects: DisconnectService) {
        self.parts = parts
        self.logins = logins
        self.certificates = certificates
        self.disconnects = disconnects
    }

    /// Calls `done` with nil once nothing runs, possibly at once. The work stays paused until `resume`. A reason means that the node
    /// must not be handed over. A slow challenge is given up instead if it is not the operator's, or without `mayRefuse`.
    func finish(mayRefuse: Bool, done: @escaping (_ reason: String?) -> Void) {
        (self.mayRefuse, self.done, deadline) = (mayRefuse, done, parts.loop.now + Self.challengeTime)
        certificates.isPaused = true
        if isValidating || logins.isBusy {
            parts.log.info(.server, "waiting for running logins and certificate challenges before the handover")
        }
        advance()
    }

    /// The node stays with this program.
    func resume() {
        certificates.isPaused = false
        logins.isPaused = false
    }

    func abandon(_ reason: String) { end(reason) }

    private var isValidating: Bool { certificates.hasOwnChallenge || certificates.servesChallengeOverDNS }

    private func advance() {
        let isLate = parts.loop.now >= deadline
        if isLate, mayRefuse, certificates.hasOperatorsChallenge {
            return end("a certificate order still waits for its validation; see piko server certificates, and upgrade when it has ended")
        }
        logins.isPaused = isLate || !isValidating
        let isIdle = logins.isPaused && !logins.isBusy && (isLate || disconnects.runningCount == 0)
        if isIdle { end(nil) } else { timer.schedule(after: Self.step) }
    }

    private func end(_ reason: String?) {
        timer.cancel()
        done.take()?(reason)
    }
}
