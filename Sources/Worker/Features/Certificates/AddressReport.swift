// Tells an agent which of its addresses have no certificate, and why. It covers only the hosts that the tunnel was granted.

import PikoBase
import PikoConfig
import PikoControl
import PikoReactor
import PikoServerSettings
import PikoJSON

/// The answer to the call `certificates`.
struct AddressReport {
    /// The hosts without a valid certificate. The reason is empty while an order is on its way.
    private var missing: [JSONMember] = []
    /// In seconds.
    private var nextCall: Int64 = 86_400

    init(_ tunnel: Tunnel, _ port: UpstreamPort) {
        let (tls, offer, now) = (port.connections.entrances.tls, tunnel.offer?.offer, Int64(SystemClock.unixSeconds))
        guard tls.isAutomatic(.proxy), offer?.kind ?? .http == .http else { return }
        let usual = port.publicURL(of: tunnel.endpoint).map { [PublicHost(url: $0).name] } ?? []
        // An agent with hosts of its own does not show the usual address.
        let claimed = offer?.hosts ?? []
        for host in claimed.isEmpty ? usual : claimed where !tls.hasFile(for: host, at: .proxy) {
            let (notAfter, known) = tls.automatic.status(of: host)
            if notAfter > now {
                nextCall = min(nextCall, notAfter - now)
                continue
            }
            let reason = known ?? (ACMEConfig.certificateName(host) == nil ? ACMEConfig.invalidNameAdvice : "")
            missing.append(JSONMember(host, .string(reason)))
            nextCall = min(nextCall, reason.isEmpty ? 1 : 4)
        }
    }

    /// The line for the session's 101.
    var header: String { "x-piko-certificates: \(missing.isEmpty ? nextCall : 0)\r\n" }

    var json: JSONValue { JSONValue(fields: ["missing": .object(missing), "next_call": .integer(nextCall)]) }
}
