// The words of the `direct` transport in HTTP heads: what an agent offers, what a server grants. docs/dev/protocol-direct.md
// specifies them.

public import PikoMemory

/// Names and values of the `direct` transport.
public enum Direct {
    /// In `x-piko-transport`, of the session's request and of its 101.
    public static let transport: StaticString = "direct/1"
    /// In `x-piko-transport` too: every stream of the session begins with a preamble, as those of data connections do.
    public static let preambles: StaticString = "preamble/1"
    /// Likewise: the agent says when its service got nothing of a request, so that another agent can have it.
    public static let unreached: StaticString = "unreached/1"
    /// Likewise, and in the 101 of a server that goes by it: the agent says by pings whether its service is healthy.
    public static let health: StaticString = "health/1"
    /// Likewise: its service is not healthy when the session begins.
    public static let unhealthy: StaticString = "unhealthy/1"
    /// In `x-piko-transport`, of a data connection: a stream that the session serves badly has just missed one.
    public static let needed: StaticString = "needed/1"
    /// Likewise: the connection is only for small requests that can't share packets in the session.
    /// In a session's 101: the server marks the requests that took a detour.
    public static let shortcut: StaticString = "shortcut/1"
    /// In `x-piko-transport`, of a data connection: the agent dials again if it is asked to.
    /// In its 101: the node would not use the connection, and closes it.
    public static let redial: StaticString = "redial/1"
    /// In `x-piko-transport`, of a session or a data connection: the agent names each visitor to its service.
    /// The 101 has `x-piko-visitor-key`.
    public static let visitor: StaticString = "visitor/1"
    /// In `Connection`, of a request in the session: it came through another worker or node.
    public static let detourOption: StaticString = "piko-detour"
    /// In `x-piko-transport`, of a 101: streams may leave TLS.
    public static let zeroCopy: StaticString = "zero-copy/1"
    /// Beside it, for a session: an address list of the endpoint or its tenant prevents that for now.
    public static let addressList: StaticString = "address-list/1"
    /// Beside it, for a data connection: it has reached the worker that has the session.
    public static let home: StaticString = "home/1"
    /// In `Upgrade`, of a data connection.
    public static let dataProtocol: StaticString = "piko-direct/1"
    /// In `Upgrade`, of a raw TCP connection through the proxy port.
    public static let rawProtocol: StaticString = "piko-raw/1"
    /// In `Upgrade`, of a connection that tests the path.
    public static let probeProtocol: StaticString = "piko-probe/1"
    /// In `x-piko-transport`, of a session's 101: the server answers probes.
    public static let probes: StaticString = "probe/1"
    /// In `Upgrade`, of a connection that tests whether the path carries unframed bytes.
    public static let echoProtocol: StaticString = "piko-echo/1"
    /// In `x-piko-transport`, of a session's 101: the server answers that probe too.
    public static let echoes: StaticString = "echo/1"
    /// The most that such a probe may send.
    public static let echoBytesMax = 32
    /// In `x-piko-transport`, of a 101: an HTTP proxy has changed the request.
    public static let rewritten: StaticString = "rewritten/1"
    /// In `Connection`, of a request for a raw connection: the client asks whether it may send early data in future.
    public static let earlyDataOption: StaticString = "piko-early"
    /// In `x-piko-transport`, of the 101 that permits it.
    public static let earlyData: StaticString = "early/1"
    /// A server that permits early data waits at least this long for a new connection's request.
    public static let earlyDataWait: Duration = .seconds(10)

    /// Whether a field's value, a comma-separated list, has `name` as one of its elements, in any case of letters.
    public static func names(_ bytes: Span<UInt8>, _ value: Range<Int>, _ name: StaticString) -> Bool {
        var elements = ListElements(value)
        while let element = elements.next(bytes) {
            if equalsIgnoringCase(bytes, element, name) { return true }
        }
        return false
    }

    /// Whether any field of this name in the head lists `name`.
    public static func names(_ head: borrowing Head, _ bytes: Span<UInt8>, _ known: KnownHeader, _ name: StaticString) -> Bool {
        for field in head.fields where field.known == known && names(bytes, field.value, name) { return true }
        return false
    }
}

/// How many data connections a server takes from one listener of an agent: `x-piko-pool: connections=1024, idle=64`.
public struct DirectPoolLimits: Equatable, Sendable {
    /// Data connections in all.
    public var connectionsMax: Int
    /// Those that wait for a stream.
    public var idleMax: Int

    public init(connectionsMax: Int, idleMax: Int) {
        self.connectionsMax = connectionsMax
        self.idleMax = idleMax
    }

    /// Appends the field's value.
    public func write(into buffer: inout ByteBuffer) {
        buffer.append("connections=")
        buffer.appendDecimal(UInt64(connectionsMax))
        buffer.append(", idle=")
        buffer.appendDecimal(UInt64(idleMax))
    }

    /// Reads the field's value. Unknown elements are passed over; nil when a known one is missing or no number up to a
    /// million.
    public init?(_ bytes: Span<UInt8>, _ value: Range<Int>) {
        var connections: Int?
        var idle: Int?
        var elements = ListElements(value)
        while let element = elements.next(bytes) {
            let sign = firstIndex(of: 0x3d, in: bytes, range: element)
            guard sign < element.upperBound else { continue }
            let name = element.lowerBound..<sign
            if equalsIgnoringCase(bytes, name, "connections") { connections = Self.number(bytes, sign + 1..<element.upperBound) }
            if equalsIgnoringCase(bytes, name, "idle") { idle = Self.number(bytes, sign + 1..<element.upperBound) }
        }
        guard let connections, let idle else { return nil }
        self.init(connectionsMax: connections, idleMax: idle)
    }

    private static func number(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Int? {
        guard (1...7).contains(range.count) else { return nil }
        var value = 0
        for index in range {
            guard CharacterClass.isDigit(bytes[index]) else { return nil }
            value = value * 10 + Int(bytes[index] - 0x30)
        }
        return value <= 1_000_000 ? value : nil
    }
}
