// Rendezvous (highest random weight) hashing. A client goes to the candidate with the highest weight, so all processes agree without
// state, and a candidate that comes or goes moves only its own clients. Pure.

/// Ranks agents at the server, and pods in the Kubernetes controller. Processes of different versions must get the same weights.
public enum RendezvousHash {
    @inlinable public static func weight(client: UInt64, candidate: UInt64) -> UInt64 {
        var hash = client ^ candidate
        hash = (hash ^ hash >> 33) &* 0xff51_afd7_ed55_8ccd
        hash = (hash ^ hash >> 33) &* 0xc4ce_b9fe_1a85_ec53
        return hash ^ hash >> 33
    }
}
