// All that the agent does only because its server may run the previous release. Each release empties `PreviousRelease`, here and in the
// supervisor. See CONTRIBUTING.md. Pure.

/// How a server of the previous release differs from one of this release.
enum PreviousRelease {}
