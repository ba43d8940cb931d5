// The wire forms of the features' messages. Many put a meaning into a message that was made for something else, and only this file
// knows that. Do not add more of those: a new message gets its own type and a `ControlField` that announces it.

import PikoBase
import PikoFleet
import PikoJSON

/// A search is a `lookup` whose name starts with a space. Its `routes` answer lists endpoints in place of nodes.
extension NameSearch {
    private static let mark = UInt8(ascii: " ")

    /// The `lookup` name that finds endpoints regardless of case. Without a tenant, it also finds the endpoints of all tenants.
    public static func question(for name: String) -> String { String(decoding: [mark] + folded(name).utf8, as: UTF8.self) }

    /// The lower-case name that a `lookup` searches for, or nil for an exact lookup.
    public static func searched(_ lookup: String) -> String? {
        lookup.utf8.first == mark ? String(decoding: lookup.utf8.dropFirst(), as: UTF8.self) : nil
    }

    /// The searches whose results depend on the endpoint.
    public static func questions(about endpoint: String) -> [String] {
        let question = question(for: endpoint)
        let own = ownName(question)
        return own.utf8.count == question.utf8.count ? [question] : [question, String(decoding: [mark] + own.utf8, as: UTF8.self)]
    }
}

/// A disconnect order is the path of an `inquire`. The worker answers with the numbers of `agents` and `clients` that it closed.
extension DisconnectOrder {
    private static let questionPrefix = "disconnect "

    public var question: String { Self.questionPrefix + text }

    /// Returns nil if the path is not an order.
    public init?(question: String) {
        guard question.hasPrefix(Self.questionPrefix) else { return nil }
        self.init(question.dropFirst(Self.questionPrefix.count))
    }
}

/// A worker reports a missed part as a `pong` with the number 0, which answers no ping.
extension MissedPart {
    public var packet: ControlPacket { ControlPacket(.pong(0), fields) }
}

/// A relay is a `move` with a high `moves` count. Each relay counts down: from 255 to 253, or from 252 to 250 for a TLS client.
public enum MoveCount {
    /// A client's connection stays on its worker after this many moves.
    public static let movesMax: UInt8 = 2
    private static let plain: ClosedRange<UInt8> = 253...255
    private static let secure: ClosedRange<UInt8> = 250...252

    public static func isRelayed(_ moves: UInt8) -> Bool { moves >= secure.lowerBound }

    /// Whether the client reached the first worker over TLS.
    public static func isSecure(_ moves: UInt8) -> Bool { secure.contains(moves) }

    /// Whether the requests must not be relayed again.
    public static func isLast(_ moves: UInt8) -> Bool { moves == plain.lowerBound || moves == secure.lowerBound }

    /// The count for relaying a connection that arrived with `moves`.
    public static func next(_ moves: UInt8, isSecure: Bool) -> UInt8 {
        isRelayed(moves) ? moves - 1 : (isSecure ? secure : plain).upperBound
    }
}

/// The fleet's messages are reports and inquiries with this path. Number 0 gets no answer.
private let fleetPath = "devices"
private let proofPrefix = "devices/proof/"
/// This bit of a report's number tells proofs from the admin port's reports.
private let proofBit: UInt64 = 1 << 62

extension FeatureRequest {
    /// Returns nil if the message belongs to no feature.
    public init?(_ message: ControlMessage, _ fields: ControlFields) {
        switch message {
        case .portLoan(let loan): self = .portLoan(loan)
        case .offers: self = .offers(fields.lines(.offers).compactMap(OfferLine.init))
        case .login:
            guard let question = LoginQuestion(lines: fields.lines(.login)) else { return nil }
            self = .login(question)
        case .users: self = .visits(fields.lines(.visits).compactMap(VisitReport.init(line:)))
        case .apiCall:
            guard let request = APICall.request(fields) else { return nil }
            self = request
        case .reportRequest(0, fleetPath): self = .inventory(fields.lines(.inventory).compactMap(InventoryUpdate.init))
        case .reportRequest(let request, let path) where request & proofBit != 0 && path.hasPrefix(proofPrefix):
            let parts = String(path.dropFirst(proofPrefix.count)).parts(between: "/")
            guard parts.count == 2, let digest = UInt64(parts[0]), let time = UInt64(parts[1]) else { return nil }
            self = .spendProof(request: request & ~proofBit, digest: digest, time: Instant(nanoseconds: time))
        default: return nil
        }
    }

    /// A long list takes several packets, and an empty one takes none.
    public var packets: [ControlPacket] {
        switch self {
        case .portLoan(let loan): [loan.packet]
        case .offers(let lines): ControlFields.pages(.offers, lines: lines.map(\.text)).map { ControlPacket(.offers, $0) }
        case .login(let question): [ControlPacket(.login, ControlFields(.login, line: question.text))]
        case .api(let request, let call): call.packets(number: request)
        case .visits(let reports): ControlFields.pages(.visits, lines: reports.map(\.line)).map { ControlPacket(.users, $0) }
        case .inventory(let updates):
            ControlFields.pages(.inventory, lines: updates.map(\.text)).map {
                ControlPacket(.reportRequest(request: 0, path: fleetPath), $0)
            }
        case .spendProof(let request, let digest, let time):
            [ControlPacket(.reportRequest(request: request | proofBit, path: "\(proofPrefix)\(digest)/\(time.nanoseconds)"))]
        }
    }
}

extension FeatureUpdate {
    /// Returns nil if the message belongs to no feature.
    public init?(_ message: ControlMessage, _ fields: ControlFields) {
        switch message {
        case .portLoan(let loan): self = .portLoan(loan)
        case .leases: self = .leases(fields.lines(.leases).compactMap(ClaimUpdate.init))
        case .users where fields.bytes(.guards) != nil: self = .guards(fields.lines(.guards))
        case .users where fields.bytes(.adminKeys) != nil: self = .adminKeys(AdminKeyFilter(digests: fields.lines(.adminKeys)))
        case .users: self = .users(fields.lines(.users))
        case .login:
            guard let answer = LoginAnswer(fields.lines(.login).joined(separator: "\n")) else { return nil }
            self = .login(answer)
        case .credentials(let bytes) where fields.bytes(.certificates) != nil: self = .certificates(bytes: bytes)
        case .inquire(0, fleetPath):
            guard let line = fields.bytes(.orders).flatMap(JSONValue.init(document:)), let number = line["tunnel"]?.integer else {
                return nil
            }
            let tunnel = UInt64(clamping: number)
            self = line["order"].flatMap(FleetOrder.init(json:)).map { .fleetOrder(tunnel: tunnel, $0) } ?? .pingDevice(tunnel: tunnel)
        case .reportPage(let request, let status, _, _) where request & proofBit != 0:
            self = .proofSpent(request: request & ~proofBit, ProofVerdict(rawValue: status) ?? .replayed)
        default: return nil
        }
    }

    /// A long list takes several packets, and an empty one takes none.
    public var packets: [ControlPacket] {
        switch self {
        case .portLoan(let loan): [loan.packet]
        case .leases(let updates): ControlFields.pages(.leases, lines: updates.map(\.text)).map { ControlPacket(.leases, $0) }
        case .adminKeys(let filter): [filter.packet]
        case .guards(let lines): ControlFields.pages(.guards, lines: lines).map { ControlPacket(.users, $0) }
        case .users(let lines): ControlFields.pages(.users, lines: lines).map { ControlPacket(.users, $0) }
        case .login(let answer): [ControlPacket(.login, ControlFields(.login, line: answer.text))]
        case .certificates(let bytes): [ControlPacket(.credentials(bytes: bytes), ControlFields(.certificates, line: ""))]
        case .fleetOrder(let tunnel, let order): [Self.packet(tunnel: tunnel, order: order)]
        case .pingDevice(let tunnel): [Self.packet(tunnel: tunnel, order: nil)]
        case .proofSpent(let request, let verdict):
            [ControlPacket(.reportPage(request: request | proofBit, status: verdict.rawValue, bytes: [], last: true))]
        }
    }

    private static func packet(tunnel: UInt64, order: FleetOrder?) -> ControlPacket {
        let line = JSONValue(fields: ["tunnel": JSONValue(unsigned: tunnel), "order": order?.json])
        return ControlPacket(.inquire(request: 0, path: fleetPath), ControlFields(.orders, line: line.documentText))
    }
}
