// Decides whether bulk transfers keep a link between nodes busy. Pure.
//
// A reader reports its progress every 64 KiB, so only large exchanges cause reports. Their speed says little about the queue in front of a
// new request: the slower the path, the longer that request waits.

import PikoBase

/// The reports of one link, in both directions.
struct LinkTransfers {
    /// Transfers without a report for this long have stopped, like an idle WebSocket or an unread download.
    static let pauseMax = Duration.seconds(10)
    /// Short transfers keep a link busy if they cause more than one report in this time, which is about 650 kB a second.
    private static let sampleTime = Duration.milliseconds(100)

    /// The slots of the running exchanges that have had a report.
    private var running: Set<UInt16> = []
    private var lastReport: Instant
    private var sampleStart: Instant
    private var sampleReports = 0
    private var wasFast = false

    init(now: Instant) {
        lastReport = now
        sampleStart = now
    }

    /// `slot` is nil if the exchange is already over.
    mutating func reported(slot: UInt16?, now: Instant) {
        forgetStopped(now: now)
        if let slot { running.insert(slot) }
        lastReport = now
        sampleReports += 1
    }

    mutating func ended(slot: UInt16) {
        if !running.isEmpty { running.remove(slot) }
    }

    /// Nothing runs on the link. It is warm for the next transfer.
    mutating func allEnded(now: Instant) {
        if !running.isEmpty { running.removeAll(keepingCapacity: true) }
        sampleStart = now
        sampleReports = 0
        wasFast = false
    }

    mutating func isBusy(now: Instant) -> Bool {
        forgetStopped(now: now)
        let elapsed = now - sampleStart
        if elapsed >= Self.sampleTime {
            wasFast = Double(sampleReports) > elapsed / Self.sampleTime
            sampleStart = now
            sampleReports = 0
        }
        return wasFast || !running.isEmpty
    }

    private mutating func forgetStopped(now: Instant) {
        if !running.isEmpty, now - lastReport >= Self.pauseMax { running.removeAll(keepingCapacity: true) }
    }
}
