// What became of a write, for the command that made it.

public import PikoJSON

/// Says which nodes have a write on disk.
public struct WriteOutcome: Equatable, Sendable {
    /// If set, nothing has changed.
    public var refusal: RecordRefusal?
    /// Why this node has the write only in memory. It applies and spreads anyway.
    public var storageFailure: String?
    /// The nodes that have it on disk, including this one. Sorted.
    public var confirmed: [String] = []
    /// The other live nodes that have not confirmed it, each with the reason.
    public var lacking: [String: String] = [:]
    /// The members whose version has no records.
    public var tooOld: [String] = []
    /// These members catch up when they return.
    public var unreachable: [String] = []
    /// How `failure` names a node, if not by its ID.
    public var labels: [String: String] = [:]

    public init(refusal: RecordRefusal? = nil) { self.refusal = refusal }

    /// Whether every live node has the write on disk.
    public var isComplete: Bool { failure == nil }

    /// What is missing, for people.
    public var failure: String? {
        if let refusal { return refusal.description }
        var parts = storageFailure.map { ["this node could not store it (\($0))"] } ?? []
        parts += lacking.sorted { $0.key < $1.key }.map { "\(labels[$0.key] ?? $0.key) has not confirmed it (\($0.value))" }
        parts += tooOld.map { "\($0) lacks it (\(CallFailure.tooOld))" }
        return parts.isEmpty ? nil : "the change is in effect here, but " + parts.joined(separator: ", and ")
    }

    public var json: JSONValue {
        let lists = [("confirmed", confirmed), ("lacking", lacking.keys.sorted()), ("too_old", tooOld), ("unreachable", unreachable)]
        var members = [JSONMember("complete", .bool(isComplete))] + lists.map { JSONMember($0, .array($1.map { .string($0) })) }
        if let failure { members.append(JSONMember("failure", .string(failure))) }
        return .object(members)
    }
}
