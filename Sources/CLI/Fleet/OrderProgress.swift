// Follows one order through its devices: who gets it next, who needs it again, and who has had enough time. Pure.

import PikoBase
import PikoFleet
import PikoJSON

/// Devices are named by their keys.
struct OrderProgress {
    struct Outcome: Equatable {
        enum Kind {
            case done
            /// The device takes no such order, which says nothing about the file or program in it.
            case refused
            case failed
        }

        let kind: Kind
        let detail: String
    }

    private struct Running {
        var deadline: Instant
        var hasReported = false
        var needsDownload: Bool
        /// What it has reported so far. Only a new stage is progress.
        var stages: Set<String> = []
    }

    static let downloadsMax = 100
    /// A device gives up after ten minutes without a byte, and then says why.
    private static let downloadTimeout = Duration.seconds(660)
    /// One for each percent, and a few others. A device can't hold the command longer by inventing more.
    private static let stagesMax = 110
    private static let unknownOrder = "this agent does not know the order; update it"

    private let downloads: Bool
    private let changesProgram: Bool
    /// How long a device may go without progress, apart from its download.
    private let timeout: Duration
    private var queue: ArraySlice<String>
    private var running: [String: Running] = [:]
    private(set) var outcomes: [String: Outcome] = [:]

    init(_ action: FleetOrder.Action, for devices: [String]) {
        queue = devices[...]
        switch action {
        case .apply(_, _, let trial): (downloads, changesProgram, timeout) = (false, false, .seconds(trial + 20))
        case .update(_, let trial): (downloads, changesProgram, timeout) = (true, true, .seconds(trial + 120))
        case .revert: (downloads, changesProgram, timeout) = (false, true, .seconds(120))
        case .diagnose, .forget: (downloads, changesProgram, timeout) = (false, false, .seconds(30))
        }
    }

    var isFinished: Bool { queue.isEmpty && running.isEmpty }
    var runningCount: Int { running.count }

    /// The devices that can get the order now.
    var next: [String] {
        guard downloads else { return Array(queue) }
        return Array(queue.prefix(Self.downloadsMax - running.values.count(where: \.needsDownload)))
    }

    /// An order is lost if its device reconnects. And a new program starts without it, though the old one has reported it.
    var needingRepeat: [String] { running.filter { changesProgram || !$0.value.hasReported }.map(\.key) }

    /// Call it when the order goes to `next`.
    mutating func startNext(at now: Instant) {
        for key in next {
            queue.removeFirst()
            running[key] = Running(deadline: now + timeout, needsDownload: downloads)
        }
    }

    /// `result` is the member `order` of the device's report.
    mutating func note(_ result: JSONValue, of key: String, at now: Instant) {
        guard var device = running[key] else { return }
        let detail = result.text("detail")
        guard result.text("state") == "running" else { return finish(key, Outcome(kind: kind(of: result), detail: detail)) }
        device.hasReported = true
        if changesProgram, !detail.isEmpty, device.stages.count < Self.stagesMax, device.stages.insert(detail).inserted {
            device.needsDownload = device.needsDownload && detail.hasPrefix(UpdateReport.State.downloading.rawValue)
            device.deadline = now + (device.needsDownload ? Self.downloadTimeout : timeout)
        }
        running[key] = device
    }

    /// The devices that still wait get no order, because it would be the later one there.
    mutating func noteReplaced(_ key: String) {
        guard running[key] != nil else { return }
        finish(key, Outcome(kind: .failed, detail: "replaced by a later order"))
        queue = []
    }

    /// Fails the devices whose time is over.
    mutating func expire(at now: Instant, detail: (_ key: String) -> String) {
        for (key, device) in running where device.deadline <= now { finish(key, Outcome(kind: .failed, detail: detail(key))) }
    }

    private func kind(of result: JSONValue) -> Outcome.Kind {
        if result.text("state") == "done" { return .done }
        return result["refused"] == .bool(true) || result.text("detail") == Self.unknownOrder ? .refused : .failed
    }

    private mutating func finish(_ key: String, _ outcome: Outcome) {
        running[key] = nil
        outcomes[key] = outcome
    }
}
