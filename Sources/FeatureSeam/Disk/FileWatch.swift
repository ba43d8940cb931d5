// Watches files without making the loop wait. A thread compares their stamps and reads them, and the owner parses them on the loop.

/// One group of files that change together.
package final class FileWatch {
    private let queue: DiskQueue
    private let bytesMax: Int
    private var known = WatchedFiles()
    /// Whether the running look began before the last `reset`.
    private var isOutdated = false

    package init(_ disk: Disk, bytesMax: Int) {
        queue = DiskQueue(disk)
        self.bytesMax = bytesMax
    }

    /// Calls `changed` if one of `paths` has changed. The snapshot then has `others` too. Does nothing while the last look
    /// waits for one of these files.
    package func look(at paths: [String], with others: [String] = [], changed: @escaping (FileSnapshot) -> Void) {
        queue.abandonRead(unlessAt: paths + others)
        queue.finishIfPermitted()
        guard queue.isIdle, let first = paths.first else { return }
        isOutdated = false
        queue.read(from: first) { [known, bytesMax] progress in
            known.reread(paths, with: others, bytesMax: bytesMax, progress)
        } then: { [self] news in
            guard let news, !isOutdated else { return }
            known = news.known
            changed(news.snapshot)
        }
    }

    /// Call it when you have read or written the files yourself, so that a running look can't bring back outdated contents.
    /// Without `known`, the next look reads them again.
    package func reset(to known: WatchedFiles = WatchedFiles()) {
        self.known = known
        isOutdated = true
    }
}
