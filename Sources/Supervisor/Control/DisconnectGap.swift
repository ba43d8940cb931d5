// Why a disconnect order may have left connections open, and what the operator does about it. Pure.

/// The raw value travels between nodes.
enum DisconnectGap: String {
    /// A worker from before an upgrade does not understand the order.
    case oldWorker = "old_worker"
    case silentWorker = "silent_worker"

    func advice(at node: String) -> String {
        switch self {
        case .oldWorker:
            "a worker from before the upgrade ignored the order to disconnect, so its connections are still open; restart \(node)"
        case .silentWorker:
            "a worker did not confirm the order to disconnect, so its connections may still be open; disconnect again, or restart \(node)"
        }
    }
}
