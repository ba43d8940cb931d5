// What a worker tells the supervisor's inventory about its agents.

public import PikoJSON

/// One change, written as a line of JSON.
public enum InventoryUpdate: Equatable, Sendable {
    /// Forget the worker's tunnels. Those that are open follow.
    case reset
    /// A tunnel is new or has changed. The inventory stores and lists `facts` as they are.
    case open(tunnel: UInt64, endpoint: String, facts: JSONValue)
    case closed(tunnel: UInt64)

    public init?(_ text: String) {
        guard let line = JSONValue(document: Array(text.utf8)) else { return nil }
        if line["reset"] != nil {
            self = .reset
        } else if let tunnel = line["gone"]?.integer {
            self = .closed(tunnel: UInt64(clamping: tunnel))
        } else if let tunnel = line["tunnel"]?.integer, let facts = line["facts"] {
            self = .open(tunnel: UInt64(clamping: tunnel), endpoint: line.text("endpoint"), facts: facts)
        } else {
            return nil
        }
    }

    public var text: String {
        switch self {
        case .reset: JSONValue(fields: ["reset": .bool(true)]).documentText
        case .open(let tunnel, let endpoint, let facts):
            JSONValue(fields: ["tunnel": JSONValue(unsigned: tunnel), "endpoint": .string(endpoint), "facts": facts]).documentText
        case .closed(let tunnel): JSONValue(fields: ["gone": JSONValue(unsigned: tunnel)]).documentText
        }
    }
}
