// The debts of visitors under `max_visitor_rate`, in memory that a node's workers share.
//
// An entry is a visitor's key and the time at which its debt is paid (the generic cell rate algorithm). A key may be in any entry of one
// bucket. Strangers can bring any number of keys, so a full bucket refuses nobody: a newcomer replaces the entry with the least debt.
//
// Zeroed memory is an empty table. Workers that add one visitor at the same moment may each make an entry, which forgets one request.

import Synchronization

/// Counts requests per minute for each visitor.
@safe
public final class VisitorRateTable {
    public static let entryCount = 65_536
    public static let byteCount = entryCount * 2 * 8

    private static let bucketEntries = 8
    private static let second: UInt64 = 1_000_000_000
    private static let minute = 60 * second
    private static let triesMax = 16

    private let region: SharedRegion
    /// Each bucket has its keys, and then their times.
    private let words: UnsafeMutablePointer<Atomic<UInt64>>

    /// Nil if the region is too small.
    public init?(_ region: SharedRegion) {
        guard region.byteCount >= Self.byteCount else { return nil }
        self.region = region
        unsafe words = region.words(from: 0, count: Self.entryCount * 2)
    }

    /// Counts one request. Returns nil if it may pass, or else the seconds until one may.
    /// `key`: evenly spread, and secret. `now`: nanoseconds of the clock that all processes of the node share.
    public func draw(_ key: UInt64, perMinute rate: Int, now: UInt64) -> UInt64? {
        let count = UInt64(max(rate, 1))
        let interval = (Self.minute + count - 1) / count
        let tolerance = interval * (count - 1)
        let bucket = Int(key % UInt64(Self.entryCount / Self.bucketEntries)) * Self.bucketEntries * 2
        for _ in 0..<Self.triesMax {
            let own = find(key, in: bucket)
            let entry = own ?? leastIndebted(in: bucket)
            let time = unsafe words.advanced(by: entry + Self.bucketEntries)
            let paid = unsafe time.pointee.load(ordering: .relaxed)
            let debt = own == nil ? 0 : Self.debt(until: paid, now: now)
            if debt > tolerance { return (debt - tolerance + Self.second - 1) / Self.second }
            guard unsafe time.pointee.compareExchange(expected: paid, desired: now &+ debt &+ interval, ordering: .relaxed).exchanged else {
                continue
            }
            if own == nil { unsafe words[entry].store(key, ordering: .relaxed) }
            return nil
        }
        return 1
    }

    private func find(_ key: UInt64, in bucket: Int) -> Int? {
        for entry in bucket..<bucket + Self.bucketEntries {
            if unsafe words[entry].load(ordering: .relaxed) == key { return entry }
        }
        return nil
    }

    private func leastIndebted(in bucket: Int) -> Int {
        var least = (entry: bucket, paid: UInt64.max)
        for entry in bucket..<bucket + Self.bucketEntries {
            let paid = unsafe words[entry + Self.bucketEntries].load(ordering: .relaxed)
            if paid < least.paid { least = (entry, paid) }
        }
        return least.entry
    }

    /// No worker writes a debt of much more than a minute. A wild one must not lock a visitor out for good.
    private static func debt(until paid: UInt64, now: UInt64) -> UInt64 { paid > now && paid - now <= 2 * minute ? paid - now : 0 }
}
