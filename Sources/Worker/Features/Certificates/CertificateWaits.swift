// Holds TLS clients whose certificate is being ordered, so that a new endpoint's first visitor gets its page and not an error.

import PikoBase
import PikoReactor

/// The handshakes that wait, oldest first.
final class CertificateWaits {
    private struct Wait {
        let name: String
        let start: Instant
        /// The CA connects only after its challenge has opened.
        let mayBeCA: Bool
        let resume: () -> Void
    }

    private let certificates: AutomaticCertificates
    private let loop: Loop
    private var waits: [Wait] = []
    private var nextReview = Instant.never
    private lazy var timer = CallbackTimer(loop) { [unowned self] in review() }

    private static let timeMax = Duration.seconds(10)
    /// A CA checks from several places in a row, within about 20 s in all.
    private static let challengeTimeMax = Duration.seconds(3)
    private static let countMax = 1_024

    init(_ loop: Loop, _ certificates: AutomaticCertificates) {
        self.loop = loop
        self.certificates = certificates
        certificates.changed = { [weak self] in self?.review() }
    }

    var hasRoom: Bool { waits.count < Self.countMax }

    /// Calls `resume` when the order has ended or the time is over.
    func add(_ name: String, resume: @escaping () -> Void) {
        let mayBeCA = certificates.challengeFallback(for: name) != nil
        keep(Wait(name: name, start: loop.now, mayBeCA: mayBeCA, resume: resume))
    }

    private func deadline(of wait: Wait) -> Instant {
        let holdsUpChallenge = wait.mayBeCA && certificates.challengeFallback(for: wait.name) != nil
        return wait.start + (holdsUpChallenge ? Self.challengeTimeMax : Self.timeMax)
    }

    private func keep(_ wait: Wait) {
        waits.append(wait)
        nextReview = min(nextReview, deadline(of: wait))
        timer.schedule(at: nextReview)
    }

    private func review() {
        let before = waits
        waits = []
        nextReview = .never
        timer.cancel()
        for wait in before {
            if deadline(of: wait) > loop.now, case .ordering = certificates.choice(for: wait.name, mayWait: true) {
                keep(wait)
            } else {
                wait.resume()
            }
        }
    }
}
