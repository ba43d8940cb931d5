// Facts that travel in a node's endpoint slots, so that the gossip format stays the same. No endpoint's name starts with a slash.
// Nodes therefore store and relay notes as endpoints that no request can name.

public import PikoBase

/// A fact about the agents that are connected to a node.
public enum AgentFact: Hashable, Sendable {
    /// An agent of the endpoint has announced this kind.
    case kind(ExactName, EndpointKind)
    /// An agent claims the name.
    case use(ClaimName)
}

/// A device runs at a node.
public struct DeviceNote: Hashable, Sendable {
    /// TENANT/NAME or NAME.
    public let device: String
    /// Tells the agent's process from others with the same key.
    public let instance: UInt64

    /// Returns nil if the name does not fit into a note.
    public init?(device: String, instance: UInt64) {
        guard (1...200).contains(device.utf8.count), device.utf8.allSatisfy({ $0 > 0x20 }) else { return nil }
        self.device = device
        self.instance = instance
    }
}

/// An agent demands a guard of all agents of its endpoint.
public struct GuardDemand: Hashable, Sendable {
    public let kind: AgentGuard
    public let endpoint: ExactName

    public init(_ kind: AgentGuard, at endpoint: ExactName) {
        self.kind = kind
        self.endpoint = endpoint
    }
}

/// A session of an endpoint with affinity.
public struct ListenerNote: Hashable, Sendable {
    public let agent: UInt64
    /// The number that the listener keeps when it reconnects; 0: it has none.
    public let listener: UInt32
    public let endpoint: ExactName

    public init(agent: UInt64, listener: UInt32, endpoint: ExactName) {
        self.agent = agent
        self.listener = listener
        self.endpoint = endpoint
    }

    fileprivate var text: String { "\(String(agent, radix: 16)) \(String(listener, radix: 16)) \(endpoint.text)" }

    /// `words` start with the note's kind.
    fileprivate init?(words: [String]) {
        guard words.count == 4, !words[3].isEmpty else { return nil }
        guard let agent = UInt64(words[1], radix: 16), let listener = UInt32(words[2], radix: 16) else { return nil }
        self.init(agent: agent, listener: listener, endpoint: ExactName(words[3]))
    }
}

/// One entry of a node that is not an endpoint.
public enum GossipNote: Equatable, Sendable {
    case claim(Claim)
    case fact(AgentFact)
    case device(DeviceNote)
    case demand(GuardDemand)
    case listener(ListenerNote)
    /// The session has just ended, and its listener will not come back.
    case stopped(ListenerNote)

    /// Also true for notes of later versions, which `init` can't read.
    public static func isNote(_ text: String) -> Bool { text.utf8.starts(with: "//".utf8) }

    public var text: String {
        switch self {
        case .claim(let claim): "//l \(claim.text)"
        case .fact(.kind(let endpoint, let kind)): "//\(kind.rawValue) \(endpoint.text)"
        case .fact(.use(let name)): "//use \(name.text)"
        case .device(let note): "//device \(note.device) \(note.instance)"
        case .demand(let demand): "//guard \(demand.kind.rawValue) \(demand.endpoint.text)"
        case .listener(let note): "//listener \(note.text)"
        case .stopped(let note): "//stopped \(note.text)"
        }
    }

    public init?(_ text: String) {
        guard Self.isNote(text), text.utf8.allSatisfy({ $0 >= 0x20 }) else { return nil }
        let words = String(decoding: text.utf8.dropFirst(2), as: UTF8.self).parts(between: " ")
        if words.first == "l", let claim = Claim(text: words.dropFirst().joined(separator: " ")) {
            self = .claim(claim)
        } else if words.count == 2, words[0] == "use", let name = ClaimName(words[1]) {
            self = .fact(.use(name))
        } else if words.count == 2, let kind = EndpointKind(rawValue: words[0]) {
            self = .fact(.kind(ExactName(words[1]), kind))
        } else if words.count == 3, words[0] == "device", let instance = UInt64(words[2]) {
            guard let note = DeviceNote(device: words[1], instance: instance) else { return nil }
            self = .device(note)
        } else if words.count == 3, words[0] == "guard", let kind = AgentGuard(rawValue: words[1]) {
            self = .demand(GuardDemand(kind, at: ExactName(words[2])))
        } else if words.first == "listener", let note = ListenerNote(words: words) {
            self = .listener(note)
        } else if words.first == "stopped", let note = ListenerNote(words: words) {
            self = .stopped(note)
        } else {
            return nil
        }
    }
}
