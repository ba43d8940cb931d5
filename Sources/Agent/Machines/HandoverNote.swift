// What an agent tells the process that is to take its place, in an environment variable: descriptors that it inherits, and when
// it counts as ready. And what the two say over their socket. Text, and versioned: the two may be of different builds.

/// The note of an agent to its successor.
struct HandoverNote: Equatable {
    /// In the environment of the new process; it removes it.
    static let variable = "PIKO_AGENT_HANDOVER"
    /// Holds `ListenerSet.seed`. It stands beside the note, whose fields never change.
    static let seedVariable = "PIKO_AGENT_LISTENER_SEED"
    /// The descriptor of the socket between the two. Listening sockets for metrics follow it.
    static let socketDescriptor: Int32 = 3
    /// More listening sockets are a mistake.
    static let metricsCountMax = 32

    /// How many listeners of the old process are connected: the new one is not ready with fewer, unless it has fewer.
    var connectedCount: Int
    /// Listening sockets for metrics, and the address as it was configured, for which they are.
    var metricsCount: Int
    var metricsAddress: String

    /// The variable's value.
    var text: String { "1 \(connectedCount) \(metricsCount) \(metricsAddress)" }

    init(connectedCount: Int, metricsCount: Int, metricsAddress: String) {
        self.connectedCount = connectedCount
        self.metricsCount = metricsCount
        self.metricsAddress = metricsAddress
    }

    /// nil when the text is of no version that is known here.
    init?(_ text: String) {
        let words = text.split(separator: " ", maxSplits: 3, omittingEmptySubsequences: false).map(String.init)
        guard words.count == 4, words[0] == "1", let connected = Int(words[1]), connected >= 0,
            let count = Int(words[2]), (0...Self.metricsCountMax).contains(count)
        else { return nil }
        self.init(connectedCount: connected, metricsCount: count, metricsAddress: words[3])
    }

    /// The numbers of the listening sockets.
    var metricsDescriptors: [Int32] { (0..<Int32(metricsCount)).map { Self.socketDescriptor + 1 + $0 } }
}

/// What goes over the socket. What a process does not know it passes over.
enum HandoverMessage: Equatable {
    /// From the new process: it runs.
    case started(version: String)
    /// It serves.
    case ready
    /// It can't, and ends.
    case failed(String)
    /// From the old process: the work is yours.
    case takeOver
    /// It is not wanted any more: finish what runs, and end.
    case giveUp
    /// From the old process, after the handover: make this call to the server.
    case call(listener: UInt64, String)
    /// From the new process: the cluster has given up this node.
    case nodeGone(UInt64)
    /// From a new process that an update has started: it has been kept, or has handed over itself.
    case trialOver
    /// From the new process: a part of its `ServedListeners`.
    case listeners(index: Int, count: Int, String)
    /// From the old process, with a descriptor: the socket to a process that it has replaced itself.
    case earlierProcess

    /// A reason that is longer is cut.
    static let reasonCharactersMax = 1_000

    var text: String {
        switch self {
        case .started(let version): "started \(version)"
        case .ready: "ready"
        case .failed(let reason): "failed \(reason.prefix(Self.reasonCharactersMax))"
        case .takeOver: "take-over"
        case .giveUp: "give-up"
        case .call(let listener, let call): "call \(listener) \(call)"
        case .nodeGone(let node): "node-gone \(node)"
        case .trialOver: "trial-over"
        case .listeners(let index, let count, let part): "listeners \(index) \(count) \(part)"
        case .earlierProcess: "earlier-process"
        }
    }

    init?(_ text: String) {
        let words = text.split(separator: " ", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        switch words[0] {
        case "started": self = .started(version: words.count > 1 ? words[1] : "")
        case "ready": self = .ready
        case "failed": self = .failed(words.count > 1 ? words[1] : "")
        case "take-over": self = .takeOver
        case "give-up": self = .giveUp
        case "trial-over": self = .trialOver
        case "earlier-process": self = .earlierProcess
        case "listeners":
            let parts = text.split(separator: " ", maxSplits: 3, omittingEmptySubsequences: false).map(String.init)
            guard parts.count == 4, let index = Int(parts[1]), let count = Int(parts[2]) else { return nil }
            self = .listeners(index: index, count: count, parts[3])
        case "call":
            let parts = text.split(separator: " ", maxSplits: 2).map(String.init)
            guard parts.count == 3, let listener = UInt64(parts[1]) else { return nil }
            self = .call(listener: listener, parts[2])
        case "node-gone":
            guard words.count == 2, let node = UInt64(words[1]) else { return nil }
            self = .nodeGone(node)
        default: return nil
        }
    }
}
