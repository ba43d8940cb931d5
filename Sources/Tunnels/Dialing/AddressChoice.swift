// Which of a name's addresses one connection tries. Each address of a cluster's name may be another node. Pure.

package import PikoReactor

/// Narrows or reorders a dialer's addresses.
package enum AddressChoice {
    case any
    /// The others follow, in case this one does not answer.
    case first(SocketAddress)
    case except([SocketAddress])

    func applied(to addresses: [Destination]) -> [Destination] {
        switch self {
        case .any: addresses
        case .first(let wanted): [.network(wanted)] + addresses.filter { $0 != .network(wanted) }
        case .except(let unwanted): addresses.filter { !unwanted.map(Destination.network).contains($0) }
        }
    }
}
