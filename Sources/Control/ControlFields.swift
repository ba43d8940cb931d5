// Tagged fields extend any control message without a new protocol version. To add one, declare it in `ControlField`, set it where the
// message is sent, and read it where the message is handled. See docs/dev/protocol-control.md.

import PikoBase
import PikoMemory

/// The fields that this build knows. The raw value (0 to 63) is both the field's tag and its feature bit. Never reuse one, nor 8 or 47.
public enum ControlField: UInt8, CaseIterable, Sendable {
    /// The feature bits of the sender (in `hello`) or of the other worker (in `sibling`).
    case features = 0
    /// `OfferLine`s: of a tunnel that registers (in `register`), or of open tunnels for a new supervisor (in `offers`).
    case offers = 1
    /// A `ClaimVerdict`, in `registered` and `refused`.
    case verdict = 2
    /// `ClaimUpdate`s, in `leases`.
    case leases = 3
    /// In `move`, without a value: the socket is a link for relayed requests, and not a client.
    case link = 4
    /// In `move`: the client has sent only its TLS ClientHello. 0: the receiver may send it back; 1: it must serve it.
    case steered = 5
    /// In `moveData`, without a value: the connection has offered `visitor/1`.
    case namesVisitors = 60
    /// In `agentLeft`: the message only carries this notice about the endpoint's agents.
    case agentNotice = 33
    /// In `agentLeft`: the message only names a node that the sender could not reach.
    case failedPath = 35
    /// In `apply`, without a value: the `hostRoutes` messages since the last `apply` replace the operator's routes.
    case hostRoutes = 9
    /// In `registered`: how many other tunnels in the cluster serve the endpoint. Left out if there are none.
    case otherTunnels = 28
    /// Without a value. In `ready` and `admitTunnels`: the only reason is a shutdown. In `drained`, which answers the latter: the
    /// original agents have left.
    case shuttingDown = 34
    /// In `routes`, without a value: only an operator's drain keeps agents away, and no reachable node serves the endpoint.
    case stranded = 36
    /// In `routes`, without a value: the endpoint's last agent was at another node that was draining or stopping.
    case lostInDrain = 37
    /// In `routes`: a `ListenerList`.
    case listeners = 58
    /// In `unregister`: the number of the session, if its listener has said that it stops.
    case stoppedSession = 59
    /// A `LoginQuestion` or `LoginAnswer`, in `login`.
    case login = 16
    /// `InventoryUpdate`s, in `FeatureRequest.inventory`.
    case inventory = 22
    /// A `FleetOrder`, from the admin port or for one tunnel.
    case orders = 23
    /// In `credentials`, without a value: the memory file holds `CertificateUpdate`s, and not a bundle.
    case certificates = 10
    /// In `register`: a digest of the token's subject, or else of its ID. Orders of certificates are counted by it.
    case tokenOwner = 11
    /// In `pong`, which then answers no ping: a `MissedPart`.
    case missed = 12
    /// In `portLoan`, without a value.
    case udp = 54
    /// An `APICall`, in `apiCall`.
    case api = 40
    /// An `AdminKeyFilter`, in `users`.
    case adminKeys = 41
    /// `UserUpdate`s, in `users`.
    case users = 44
    /// Lines of `GuardList`s, in `users`.
    case guards = 45
    /// In `unregister`: an `OutageCause`, a space and the agent's address.
    case tunnelEnd = 48
    /// `VisitReport`s, in `users` from a worker.
    case visits = 49
}

/// The fields that a process has announced.
public struct ControlFeatures: OptionSet, Sendable {
    public let rawValue: UInt64

    public static let own = ControlFeatures(ControlField.allCases.map { ControlFeatures(field: $0) })

    public init(rawValue: UInt64) { self.rawValue = rawValue }
    public init(field: ControlField) { rawValue = 1 << field.rawValue }
}

/// The tagged fields of one message.
public struct ControlFields: Equatable, Sendable {
    private struct Entry: Equatable {
        let tag: UInt8
        let mustUnderstand: Bool
        let value: [UInt8]
    }

    private static let tagMax: UInt8 = 63
    private static let mustUnderstandBit: UInt8 = 0x80

    /// Sorted by tag, without duplicates.
    private var entries: [Entry] = []

    public init() {}

    public init(announcing features: ControlFeatures) { set(.features, number: features.rawValue) }

    public static var shuttingDown: ControlFields {
        var fields = ControlFields()
        fields.set(.shuttingDown, bytes: [])
        return fields
    }

    public var isShuttingDown: Bool { bytes(.shuttingDown) != nil }
    public var isEmpty: Bool { entries.isEmpty }
    public var features: ControlFeatures { ControlFeatures(rawValue: number(.features) ?? 0) }

    public func has(_ field: ControlField) -> Bool { bytes(field) != nil }

    public func bytes(_ field: ControlField) -> [UInt8]? { entries.first { $0.tag == field.rawValue }?.value }

    /// Returns nil if the field is missing or is not a u64.
    public func number(_ field: ControlField) -> UInt64? {
        guard let value = bytes(field), value.count == 8 else { return nil }
        var cursor = Cursor()
        return try? cursor.u64(value.span)
    }

    /// Sets a value of at most 65,535 bytes. Check the peer's features before you use `mustUnderstand`: if the peer does not know the
    /// field, it rejects the whole message.
    public mutating func set(_ field: ControlField, bytes: [UInt8], mustUnderstand: Bool = false) {
        entries.removeAll { $0.tag == field.rawValue }
        entries.append(Entry(tag: field.rawValue, mustUnderstand: mustUnderstand, value: bytes))
        entries.sort { $0.tag < $1.tag }
    }

    public mutating func set(_ field: ControlField, number: UInt64, mustUnderstand: Bool = false) {
        set(field, bytes: (0..<8).map { UInt8(truncatingIfNeeded: number >> (8 * $0)) }, mustUnderstand: mustUnderstand)
    }

    /// Drops the optional fields that the peer has not announced.
    public func limited(to peer: ControlFeatures) -> ControlFields {
        var fields = ControlFields()
        fields.entries = entries.filter { $0.mustUnderstand || peer.contains(ControlFeatures(rawValue: 1 << $0.tag)) }
        return fields
    }

    func encode(into buffer: inout ByteBuffer) {
        buffer.append(UInt8(entries.count))
        for entry in entries {
            let value = entry.value
            buffer.append(entry.mustUnderstand ? entry.tag | Self.mustUnderstandBit : entry.tag)
            buffer.append(UInt16(value.count))
            buffer.append(value.span)
        }
    }

    init(_ bytes: Span<UInt8>, _ cursor: inout Cursor) throws(ControlError) {
        for _ in 0..<(try cursor.u8(bytes)) {
            let first = try cursor.u8(bytes)
            let (tag, mustUnderstand) = (first & ~Self.mustUnderstandBit, first & Self.mustUnderstandBit != 0)
            guard tag <= Self.tagMax, entries.allSatisfy({ $0.tag < tag }) else { throw .invalidValue }
            if mustUnderstand, ControlField(rawValue: tag) == nil { throw .unknownField(tag) }
            let length = Int(try cursor.u16(bytes))
            entries.append(Entry(tag: tag, mustUnderstand: mustUnderstand, value: try cursor.array(bytes, count: length)))
        }
        if isEmpty { throw .invalidValue }
    }
}
