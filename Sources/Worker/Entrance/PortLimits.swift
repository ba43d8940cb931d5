// The connection limits of `proxy.ports`, and of each role on a shared port. The supervisor can't apply the latter, because it doesn't
// know a connection's role. So workers count in the node's shared quotas.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoMemory
import PikoServerSettings
import PikoTelemetry

/// The limits of one port or role, over all workers.
struct PortLimits {
    /// The limit that a connection has met.
    struct Refusal: Error {
        let counter: Counter
        let reason: StaticString
    }

    private static let tableFull = Refusal(counter: .refusedByLimit, reason: "the node's table of quotas is full")

    private let name: String
    private let connectionsMax: UInt32?
    private let perAddressMax: UInt32?
    private let rateMax: UInt32?
    private let subjects: TokenSubject

    init(_ name: String, _ entrance: ServerConfig.Entrance, key: [UInt8]) {
        func limit(_ value: Int) -> UInt32? { value > 0 ? UInt32(value) : nil }
        self.name = name
        connectionsMax = limit(entrance.connectionsMax)
        perAddressMax = limit(entrance.connectionsPerAddressMax)
        rateMax = limit(entrance.connectionRateMax)
        subjects = TokenSubject(key: key + Array(" port".utf8))
    }

    /// Counts a connection for as long as the result lives. Nil if nothing is limited. `address`: nil if it is exempt.
    func draw(from account: QuotaAccount, address: IPAddress?, withRate: Bool, now: Instant) throws(Refusal) -> AnyObject? {
        if connectionsMax == nil, perAddressMax == nil, rateMax == nil { return nil }
        let place = Place(account)
        func quota(_ suffix: [UInt8], _ limits: QuotaLimits) -> [Quota] {
            [Quota(subject: subjects.tenant(Array("\(name) ".utf8) + suffix), limits: limits)]
        }
        if let address, let perAddressMax {
            let own = quota(address.source.bytes, QuotaLimits(streams: perAddressMax))
            do throws(QuotaRefusal) {
                place.ofAddress = try account.draw(own, now: now.nanoseconds)
            } catch {
                throw error == .noRoom ? Self.tableFull : Refusal(counter: .refusedByAddress, reason: "max_connections_per_ip")
            }
        }
        let all = quota([], QuotaLimits(streams: connectionsMax, requestRate: withRate ? rateMax : nil))
        do throws(QuotaRefusal) {
            place.ofPort = try account.draw(all, now: now.nanoseconds)
        } catch {
            if error == .noRoom { throw Self.tableFull }
            if error == .requests { throw Refusal(counter: .refusedByRate, reason: "max_connection_rate") }
            throw Refusal(counter: .refusedByConnections, reason: "max_connections")
        }
        return place
    }

    private final class Place {
        private let account: QuotaAccount
        var ofAddress = QuotaHold()
        var ofPort = QuotaHold()

        init(_ account: QuotaAccount) { self.account = account }

        deinit {
            account.giveBack(&ofAddress)
            account.giveBack(&ofPort)
        }
    }
}
