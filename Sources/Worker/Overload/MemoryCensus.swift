// Who holds a worker's memory, and whose transfers are cut first: the class that holds most, then its endpoint, then the transfer. Pure.

import PikoBase

/// The waiting transfers of one worker.
struct MemoryCensus {
    struct Transfer {
        var queueClass: QueueClass
        var endpoint: String
        /// Nil if another worker or node has the visitor.
        var visitor: IPAddress?
        var bytes: Int
        /// Whether it has not moved for several seconds.
        var isStalled = false
    }

    private struct Group {
        var bytes = 0
        /// Indices of `transfers`. The last one is cut first.
        var candidates: [Int] = []
    }

    private let transfers: [Transfer]
    /// The endpoints with at least an average share of a class that has at least an average share, and their visitors.
    private var heavy: [String: Set<IPAddress>] = [:]

    init(_ transfers: [Transfer] = []) {
        self.transfers = transfers
        let queueClasses = groups { _ in true }
        let total = transfers.reduce(0) { $0 + $1.bytes }
        for endpoints in queueClasses.values {
            let sum = Self.bytes(of: endpoints)
            guard sum >= total / queueClasses.count else { continue }
            for (name, group) in endpoints where group.bytes >= sum / endpoints.count {
                heavy[name] = Set(group.candidates.compactMap { transfers[$0].visitor })
            }
        }
    }

    /// Whether a new request is refused at that level.
    func refuses(_ visitor: IPAddress?, at endpoint: String, _ level: MemoryLevel) -> Bool {
        if level.hasReached(.refuseAll) { return true }
        guard let holders = heavy[endpoint] else { return false }
        let isHolder = visitor.map(holders.contains) ?? false
        return level.hasReached(isHolder ? .refuseHolders : .refuse)
    }

    /// The indices of the transfers to cut at that level.
    func victims(at level: MemoryLevel) -> [Int] {
        guard level.hasReached(.cutStalled) else { return [] }
        let stalled = choose(level.excess(over: .cutStalled)) { $0.isStalled && heavy[$0.endpoint] != nil }
        let freed = stalled.reduce(0) { $0 + transfers[$1].bytes }
        guard level.excess(over: .cut) > freed else { return stalled }
        return choose(level.excess(over: .cut)) { _ in true }
    }

    private func choose(_ bytes: Int, among isCandidate: (Transfer) -> Bool) -> [Int] {
        var queueClasses = groups(isCandidate)
        var sums = queueClasses.mapValues(Self.bytes)
        var chosen: [Int] = []
        var freed = 0
        while freed < bytes, let queueClass = sums.max(by: { $0.value < $1.value })?.key {
            guard let endpoint = queueClasses[queueClass]?.max(by: { $0.value.bytes < $1.value.bytes })?.key else {
                sums[queueClass] = nil
                continue
            }
            guard let index = queueClasses[queueClass]?[endpoint]?.candidates.popLast() else {
                queueClasses[queueClass]?[endpoint] = nil
                continue
            }
            let size = transfers[index].bytes
            queueClasses[queueClass]?[endpoint]?.bytes -= size
            sums[queueClass]? -= size
            freed += size
            chosen.append(index)
        }
        return chosen
    }

    private func groups(_ isCandidate: (Transfer) -> Bool) -> [QueueClass: [String: Group]] {
        func rank(_ index: Int) -> (Int, Int) { (transfers[index].isStalled ? 1 : 0, transfers[index].bytes) }

        var queueClasses: [QueueClass: [String: Group]] = [:]
        for index in transfers.indices.sorted(by: { rank($0) < rank($1) }) {
            let transfer = transfers[index]
            queueClasses[transfer.queueClass, default: [:]][transfer.endpoint, default: Group()].bytes += transfer.bytes
            if isCandidate(transfer) { queueClasses[transfer.queueClass]?[transfer.endpoint]?.candidates.append(index) }
        }
        return queueClasses
    }

    private static func bytes(of endpoints: [String: Group]) -> Int { endpoints.values.reduce(0) { $0 + $1.bytes } }
}
