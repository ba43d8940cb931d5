// `piko agent diagnose` asks for a tunnel in a way that must be refused, so that it never gets a visitor's request.
// The refusal tells it what a real tunnel would have been granted.

import PikoMemory
import PikoServerSettings
import PikoTransport
import PikoWire

/// The fields of that refusal, in the words of a session's 101.
enum TunnelPreview {
    /// Only for a client whose token admits it to the endpoint.
    static func fields(for client: HTTPConnection, endpoint: String, isDirect: Bool, _ port: UpstreamPort) -> [UInt8] {
        let isRewritten = client.withHeadBytes { HeadDigest.check(client.head, $0) == .rewritten }
        let isZeroCopy = isDirect && client.withHeadBytes { ZeroCopyOffer.isMade(client.head, $0, on: client.channel) }
        let hasAddressList = isZeroCopy && ZeroCopy.hasAddressList(port.routes.endpoint(named: endpoint), port.authentications)
        let elements: [(Bool, StaticString)] = [
            (true, Direct.echoes), (isDirect, Direct.transport), (isRewritten, Direct.rewritten), (isZeroCopy, Direct.zeroCopy),
            (hasAddressList, Direct.addressList),
        ]
        var fields = ByteBuffer()
        fields.append("x-piko-transport: \(elements.filter(\.0).map { "\($0.1)" }.joined(separator: ", "))\r\n")
        if isDirect {
            fields.append("x-piko-pool: ")
            DirectPoolLimits(connectionsMax: port.data.limits.connectionsMax, idleMax: port.data.limits.idleMax).write(into: &fields)
            fields.append("\r\n")
        }
        return [UInt8](copying: fields.span)
    }
}
