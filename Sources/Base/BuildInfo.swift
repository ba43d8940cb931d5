// What this build is called. One constant, so that programs of one build agree when they compare versions over their
// control sockets.

/// The identity of this build.
public enum BuildInfo {
    /// The version that `--version` prints and that the programs exchange when they meet.
    public static let version = "0.13.0"
    /// The only earlier release that this one runs beside.
    public static let previousVersion = "0.12.0"
}
