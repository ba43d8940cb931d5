// Recognises a `piko server join` that has already succeeded on this machine.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoReactor
import PikoServerSettings
import PikoWire

/// Asks the packaged service. It changes nothing, and any doubt counts as "no".
enum RepeatedJoin {
    /// Whether the service runs with the command's flags, and has a record of another member at this address.
    static func isMember(with host: String, port: UInt16, _ invocation: Invocation) -> Bool {
        guard PackagedService.isThisProgram, let domain = PackagedService.installedDomain else { return false }
        var setup = invocation
        setup.flags.append(FlagValue(name: "domain", value: domain))
        guard (try? PackagedService.runs(setup)) == true, let (own, others) = members() else { return false }
        if let named = ClusterCommands.value(ClusterCommands.address.name, invocation), !named.isEmpty {
            guard let address = AddressText.split(named, defaultPort: port), isAt(address.host, address.port, [own]) else { return false }
        }
        return isAt(host, port, others.filter(\.isLasting))
    }

    /// The API answers only once the node has caught up with the cluster's records.
    private static func members() -> (own: MemberDocument, others: [MemberDocument])? {
        let socket = FlagValue(name: "server.control-socket", value: ControlSocketPath.system)
        guard let client = try? APIClient(Invocation(command: .manage, flags: [socket])),
            let id = try? AccessDocument(client.call(.get, "access")).node,
            let all = try? client.list("nodes").map({ MemberDocument($0) }),
            let own = all.first(where: { $0.id == id })
        else { return nil }
        return (own, all.filter { $0.id != id })
    }

    private static func isAt(_ host: String, _ port: UInt16, _ members: [MemberDocument]) -> Bool {
        let addresses = (try? Questioner().resolve(host, port)) ?? []
        return members.compactMap { SocketAddress(text: $0.gossipAddress) }.contains(where: addresses.contains)
    }
}
