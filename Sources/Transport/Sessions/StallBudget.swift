// Bounds the memory of all streams that wait for a reader. Back-pressure bounds each stream, but a small device cannot hold a thousand.
//
// Streams only report growth, which is cheap. When the reports add up to the budget, it measures what the streams really hold.

internal import PikoBase
public import PikoReactor

/// Shared by the sessions of one event loop.
public final class StallBudget: AfterTurn {
    /// What the kernel is assumed to hold for each waiting transfer.
    public static let socketBytes = 131_072
    /// The same on a small device, whose receive buffers shrink as transfers add up.
    private static let shrunkSocketBytes = 49_152

    /// Whether bytes stay in their streams while the carrier is full. Nothing can free them from the carrier's queue.
    let isTight: Bool
    private let loop: Loop
    private let bytesMax: Int
    private let report: (_ cutCount: Int) -> Void
    private var estimate = 0
    private var sessions: [ObjectIdentifier: MuxSession] = [:]

    public init(_ loop: Loop, bytesMax: Int, isTight: Bool, report: @escaping (_ cutCount: Int) -> Void) {
        self.loop = loop
        self.bytesMax = bytesMax
        self.isTight = isTight
        self.report = report
        super.init()
    }

    func add(_ session: MuxSession) { sessions[ObjectIdentifier(session)] = session }

    func remove(_ session: MuxSession) { sessions[ObjectIdentifier(session)] = nil }

    func grew(by bytes: Int) {
        estimate += bytes
        if estimate > bytesMax { loop.afterTurn(self) }
    }

    /// A transfer that waits has also filled its socket to the service.
    private func cost(of stream: YamuxChannel) -> Int {
        guard stream.isWaitingTransfer else { return stream.heldBytes }
        return stream.heldBytes + (isTight ? Self.shrunkSocketBytes : Self.socketBytes)
    }

    /// Cuts the transfers that have stood still for longest, until an eighth of the budget is free.
    public override func run() {
        let streams = sessions.values.flatMap(\.streams)
        let goal = bytesMax / 8 * 7
        estimate = streams.reduce(0) { $0 + cost(of: $1) }
        guard estimate > goal else { return }
        let transfers = streams.filter(\.isWaitingTransfer)
        var cutCount = 0
        for stream in transfers.sorted(by: { $0.movedAt < $1.movedAt }) where estimate > goal {
            estimate -= cost(of: stream)
            stream.cutCause = .clientTimeout
            stream.cut()
            cutCount += 1
        }
        if cutCount > 0 { report(cutCount) }
    }
}
