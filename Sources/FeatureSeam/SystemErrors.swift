// What the machine's refusals mean for a port or a process.

import Glibc
import PikoReactor

extension SystemError {
    /// Another socket has the address.
    package var isAddressInUse: Bool { code == EADDRINUSE }

    /// This machine has no such address, or not this family of addresses.
    package var isAddressMissing: Bool { code == EADDRNOTAVAIL || code == EAFNOSUPPORT || code == EPROTONOSUPPORT }

    /// A process could not start, because the cgroup or the user has too many.
    package var isProcessLimit: Bool { code == EAGAIN }
}

/// The signals that end a node.
package enum EndSignal {
    package static let all = [SIGTERM, SIGINT]
    package static let kill = SIGKILL
}

/// The signals that change a node.
package enum ChangeSignal {
    package static let reload = SIGHUP
    package static let upgrade = SIGUSR2
}

/// Why a node can't start, as a line for people.
package struct StartError: Error, CustomStringConvertible {
    package var description: String
    package init(_ description: String) { self.description = description }
}
