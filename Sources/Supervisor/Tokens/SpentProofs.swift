// The node's one ledger of devices' proofs, which all its workers ask.

import PikoAuthentication
import PikoControl
import PikoReactor

/// Answers 200 for a proof's first use, and 409 otherwise.
struct SpentProofs {
    private var ledger = ProofLedger(now: SystemClock.now)

    /// Returns whether the report was about a proof.
    mutating func answers(_ request: UInt64, _ path: String, from link: WorkerLink) -> Bool {
        guard let mark = ProofMark(path: path, after: ProofLedger.reportPrefix) else { return false }
        guard link.waitingCount <= Report.waitingMax else { return true }
        link.send(.reportPage(request: request, status: ledger.spend(mark, now: SystemClock.now) ? 200 : 409, bytes: [], last: true))
        return true
    }
}
