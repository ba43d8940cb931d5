// Every login and agent stores the host that it connects to. A new domain changes that host, unless `upstream.host` keeps it.

import PikoConfig

/// Warns of a change that locks out the existing agents.
public enum AgentHostChange {
    public static func warning(from old: String, to new: String) -> String? {
        guard !old.isEmpty, !new.isEmpty, old.lowercased() != new.lowercased() else { return nil }
        return """
            agents must connect to \(new), so those that use \(old) go offline; to keep them online, \
            set upstream.host: \(old) (as a flag, --upstream.host \(old)); with automatic certificates, also add \
            \(ServerDomain.clientLabel).\(old) to acme.names
            """
    }
}
