// Which of a name's addresses one connection tries. Each address of a cluster's name may be another node. Pure.

package import PikoReactor

/// Narrows or reorders a dialer's addresses.
package enum AddressChoice {
    case any
    /// The others follow, in case this one does not answer.
    case first(SocketAddress)
    /// For a session: see `NodeChoice.nearest`.
    case nearest(home: SocketAddress? = nil, except: [SocketAddress] = [])
    /// For a client of a server, and for a proxy: like `any`, but an address that has failed TLS or CONNECT is demoted.
    case lastGood

    func applied(to addresses: [Destination]) -> [Destination] {
        switch self {
        case .any, .lastGood: addresses
        case .first(let wanted): [.network(wanted)] + addresses.filter { $0 != .network(wanted) }
        case .nearest(_, let unwanted): addresses.filter { !unwanted.map(Destination.network).contains($0) }
        }
    }
}
