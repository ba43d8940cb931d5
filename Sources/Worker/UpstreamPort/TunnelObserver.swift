// How a feature follows a worker's tunnels.

import PikoReactor

/// Hears of the tunnels that serve.
protocol TunnelObserver: AnyObject {
    /// `isMoved`: it came from another worker.
    func tunnelOpened(_ tunnel: Tunnel, isMoved: Bool)
    /// It takes no new streams.
    func tunnelLeft(_ tunnel: Tunnel)
    /// The agent has opened a stream, which the observer must close.
    func tunnel(_ tunnel: Tunnel, accepted stream: Channel)
}
