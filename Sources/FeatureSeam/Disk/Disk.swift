// The supervisor's loop accepts every connection, so it waits for no file while it serves. This type knows when it may wait, and
// reports the paths that don't respond.

import Glibc
import PikoBase
package import PikoReactor
package import PikoTelemetry

/// What all `DiskQueue`s of a node share.
package final class Disk {
    package let loop: Loop
    /// True while the node starts, reloads or stops. A `DiskQueue` then finishes each job before it returns.
    package var mayWait = true
    /// The queues whose job has run for several seconds.
    var stalled: [ObjectIdentifier: DiskQueue] = [:]
    /// The abandoned reads whose threads still wait.
    package var abandoned: Set<ObjectIdentifier> = []

    /// Beyond that, a hung read keeps its queue, and stays a problem.
    static let abandonedMax = 32
    private static let pathsListedMax = 8

    package init(_ loop: Loop) {
        self.loop = loop
        // Otherwise the C library would read the time zone when OpenSSL first needs a date.
        tzset()
    }

    /// Only for a start, and for a reload or upgrade that the operator has asked for.
    package func waiting(_ body: () -> Void) {
        let before = exchange(&mayWait, with: true)
        body()
        mayWait = before
    }

    package var problems: [Problem] {
        let silences = Dictionary(stalled.values.map { ($0.path, $0.silence) }, uniquingKeysWith: max)
        return silences.sorted { $0.key < $1.key }.prefix(Self.pathsListedMax).map { path, silence in
            let now = StateFolder.now
            let since = now - min(now, UInt64(clamping: silence.components.seconds))
            let text = "\(path) does not respond, so changes that need it wait or fail; check its disk or mount"
            return Problem(.stateFolder, .warning, since: since, VisibleText.escaping(text))
        }
    }
}
