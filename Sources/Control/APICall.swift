// A request for /api/v1 on its way from a worker to the supervisor, which checks the key and answers it.
//
// A report with the same number is the answer. Its first line is a header line or empty, and the body follows.

public import PikoJSON

/// What the supervisor needs of an HTTP request.
public struct APICall: Equatable, Sendable {
    /// What a caller may do. Each level includes those before it.
    public enum Role: Int, Comparable, Sendable {
        case stranger
        /// The port is open, but the request names a host that another site could have pointed at it.
        case visitor
        /// Has an admin token, or uses an open port's address.
        case reader
        /// Has an admin key. Only the supervisor grants this level and those above it.
        case admin
        /// Has an admin key that was made with `--deploy`.
        case deployer
        case controlSocket

        public static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
    }

    public static let root = "/api/v1/"
    /// A call with such a body fits into one tagged field. A longer one travels in parts.
    public static let bodyBytesMax = 49_152
    private static let settingsTargets = [root + "settings", root + "settings/dry-run"]
    private static let headBytesMax = 8_192

    public var method: String
    /// The path and the query.
    public var target: String
    public var role = Role.stranger
    public var key: String?
    public var ifMatch: String?
    public var ifNoneMatch: String?
    /// The client's address.
    public var client = ""
    public var body: [UInt8] = []
    /// For a part: where its bytes begin in the whole body.
    public var offset = 0
    public var hasMore = false

    public init(method: String, target: String) { (self.method, self.target) = (method, target) }

    /// Reads the form that the control socket takes too.
    public init(head: JSONValue, body: [UInt8]) {
        (method, target, client, self.body) = (head.text("method"), head.text("target"), head.text("client"), body)
        (key, ifMatch, ifNoneMatch) = (head["key"]?.string, head["if_match"]?.string, head["if_none_match"]?.string)
        role = min(Role(rawValue: Int(head.number("standing"))) ?? .stranger, .reader)
        offset = Int(head.number("offset"))
        hasMore = head["more"] == .bool(true)
    }

    /// Only the shared settings can be longer than `bodyBytesMax`.
    public var bodyLimit: Int { Self.settingsTargets.contains(target) ? JSONValue.bytesMax : Self.bodyBytesMax }

    public var isHeadTooLarge: Bool { head.documentBytes.count > Self.headBytesMax }

    private var head: JSONValue {
        JSONValue(fields: [
            "method": .string(method), "target": .string(target), "standing": .count(role.rawValue), "key": .text(key),
            "if_match": .text(ifMatch), "if_none_match": .text(ifNoneMatch), "client": .string(client),
            "offset": offset > 0 ? .count(offset) : nil, "more": hasMore ? .bool(true) : nil,
        ])
    }

    func packets(number: UInt64) -> [ControlPacket] {
        if body.count <= Self.bodyBytesMax { return [packet(number: number)] }
        return stride(from: 0, to: body.count, by: Self.bodyBytesMax).map { start in
            var part = self
            part.offset = start
            part.body = Array(body[start...].prefix(Self.bodyBytesMax))
            part.hasMore = start + part.body.count < body.count
            return part.packet(number: number)
        }
    }

    /// A line of JSON, then the body.
    private func packet(number: UInt64) -> ControlPacket {
        var fields = ControlFields()
        fields.set(.api, bytes: head.updating(fields: ["number": JSONValue(unsigned: number)]).documentBytes + [0x0A] + body)
        return ControlPacket(.apiCall, fields)
    }

    static func request(_ fields: ControlFields) -> FeatureRequest? {
        guard let bytes = fields.bytes(.api), let end = bytes.firstIndex(of: 0x0A), let head = JSONValue(document: Array(bytes[..<end]))
        else { return nil }
        return .api(request: UInt64(head.number("number")), APICall(head: head, body: Array(bytes[(end + 1)...])))
    }
}
