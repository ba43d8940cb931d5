// Holds TLS clients whose certificate is being ordered, so that a new endpoint's first visitor gets its page and not an error.

import PikoBase
import PikoReactor

/// The handshakes that wait, oldest first.
final class CertificateWaits {
    private struct Wait {
        let name: String
        let deadline: Instant
        let resume: () -> Void
    }

    private let certificates: AutomaticCertificates
    private let loop: Loop
    private var waits: [Wait] = []
    private lazy var timer = CallbackTimer(loop) { [unowned self] in review() }

    private static let timeMax = Duration.seconds(10)
    private static let countMax = 1_024

    init(_ loop: Loop, _ certificates: AutomaticCertificates) {
        self.loop = loop
        self.certificates = certificates
        certificates.changed = { [weak self] in self?.review() }
    }

    var hasRoom: Bool { waits.count < Self.countMax }

    /// Calls `resume` when the order has ended or the time is over.
    func add(_ name: String, resume: @escaping () -> Void) {
        waits.append(Wait(name: name, deadline: loop.now + Self.timeMax, resume: resume))
        timer.schedule(at: waits[0].deadline)
    }

    private func review() {
        let before = waits
        waits = []
        for wait in before {
            if wait.deadline > loop.now, case .ordering = certificates.choice(for: wait.name, mayWait: true) {
                waits.append(wait)
            } else {
                wait.resume()
            }
        }
        if let first = waits.first { timer.schedule(at: first.deadline) } else { timer.cancel() }
    }
}
