// How connections to a server cope with a poor link.
//
// Some paths drop large packets without telling the sender. To the agent that looks like any other silence. Small segments cost about
// 1 % more traffic, so the agent changes to them at the first suspicion, and stays with them.

/// Shared by all connections to one server.
final class PathTuning {
    /// The kernel doubles its pause between two SYNs. A dial starts over this often, so that it finds a returning link soon.
    static let redialTime = Duration.seconds(6)
    /// Fits the 1,280 bytes that every IPv6 path must carry.
    private static let smallSegmentBytes: UInt32 = 1_200

    private(set) var segmentBytesMax: UInt32?
    var segmentsShrank: () -> Void = {}

    func suspectSmallMTU() {
        if exchange(&segmentBytesMax, with: Self.smallSegmentBytes) == nil { segmentsShrank() }
    }
}
