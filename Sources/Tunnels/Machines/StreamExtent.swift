// The size and age of a TCP stream, and which streams are too short to pay for a data connection's handshake.

internal import PikoBase

/// How far a TCP stream has come.
package struct StreamExtent {
    private static let shortTime = Duration.seconds(2)

    /// In both directions.
    let bytes: UInt64
    let age: Duration

    var isLarge: Bool { bytes >= DataDemand.bulkBytes }
    var isShort: Bool { !isLarge && age < Self.shortTime }
}
