// All that the agent does only because its server may run the previous release. Each release empties `PreviousRelease`, here and in the
// supervisor. See CONTRIBUTING.md. Pure.

internal import PikoBase
internal import PikoText

/// How a server of the previous release differs from one of this release.
enum PreviousRelease {
    /// It sends no `x-piko-cause` to a suspended user, with a revoked token, or when it refuses a device's request for a token.
    static func cause(ofRefusal text: String, status: Int?) -> FailureCause? {
        switch status {
        case 503 where text.contains("tenant suspended"): .tenantSuspended
        case 503 where text.contains("user suspended"): .tokenRevoked
        case 401 where text.contains(" is revoked"): .tokenRevoked
        default: nil
        }
    }
}
