// Whether a listener's bytes are spliced, and why not. The log and `diagnose` both say it. See "When bytes are spliced" in docs/tuning.md.

package import PikoTransport

/// The case that applies to one session.
package enum Splicing {
    case withoutTLS, zeroCopy, session, encrypted, unsupported, addressList

    /// `isZeroCopy`: the listener's setting.
    package init(_ session: Upgraded, isSecure: Bool, isZeroCopy: Bool) {
        if session.pool == nil || session.credential == nil {
            self = .session
        } else if !isSecure {
            self = .withoutTLS
        } else if !isZeroCopy {
            self = .encrypted
        } else if !session.permitsZeroCopy {
            self = .unsupported
        } else {
            self = session.hasAddressList ? .addressList : .zeroCopy
        }
    }

    package var isSpliced: Bool { self == .withoutTLS || self == .zeroCopy }

    package var reason: String {
        switch self {
        case .withoutTLS: "the tunnel has no TLS"
        case .zeroCopy: "zero_copy takes streams out of TLS, if their public port does not terminate TLS and has no access list"
        case .session: "the mux transport frames every byte"
        case .encrypted: "the tunnel's TLS encrypts every byte"
        case .unsupported: "a proxy in front of the server terminates TLS, or the server does not offer it"
        case .addressList: "the endpoint or its tenant has an access list"
        }
    }
}
