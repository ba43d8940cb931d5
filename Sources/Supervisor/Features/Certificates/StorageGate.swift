// Keeps the supervisor, which accepts all connections, away from a shared folder that hangs. A thread lists the folder first, and the
// work on the loop follows only if that has returned.

import PikoBase
import PikoReactor

/// Delays work on the storage until the storage responds.
final class StorageGate {
    /// Empty: there is nothing to wait for.
    var folder = ""
    private let loop: Loop
    private var waiting: [() -> Void] = []
    private var probedAt: Instant?

    init(_ loop: Loop) { self.loop = loop }

    /// How long the storage has not responded.
    var silence: Duration { probedAt.map { loop.now - $0 } ?? .zero }
    var isStalled: Bool { silence > .seconds(5) }

    /// Runs the work in order. Each caller has only one piece of work waiting.
    func pass(_ work: @escaping () -> Void) {
        waiting.append(work)
        guard probedAt == nil else { return }
        do throws(SystemError) {
            try BackgroundJob { [folder] in _ = try? FileContents.names(in: folder) }.start(loop) { [self] in release() }
            probedAt = loop.now
        } catch {
            release()
        }
    }

    private func release() {
        let work = waiting
        (waiting, probedAt) = ([], nil)
        for piece in work { piece() }
    }
}
