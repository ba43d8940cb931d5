// How a request's body ends its stream, if the agent passes HTTP on without reading it: a `tcp` listener, a library or the original Piko.
//
// An unread body could become the next visitor's request there, so the stream is never used again. Correct services act on
// `Connection: close`, so the request says that only where silence would do harm. Our HTTP listeners decide alike, in `BodyMachine`.

import PikoBase
import PikoReactor
import PikoTransport

/// The endings of one endpoint's streams at this worker.
final class BodyEndings {
    private var budget = CloseBudget.afterBodies
    private var awaitedCloses = 0

    /// After a silent ending the agent closes first, and so holds a local port for a minute. Only so many are permitted.
    func ending(isAdmitted: Bool, workers: Int, now: Instant) -> HTTPUpstream.Ending {
        guard budget.take(now: now, dividedInto: workers) else { return .byService }
        return isAdmitted ? .silent : .announced
    }

    /// Returns false if the caller must close the stream itself.
    func awaitClose(of upstream: HTTPUpstream, on loop: Loop) -> Bool {
        guard awaitedCloses < CloseWait.countMax else { return false }
        awaitedCloses += 1
        CloseWait(loop, for: upstream.takeChannel()) { [self] in awaitedCloses -= 1 }.start()
        return true
    }
}
