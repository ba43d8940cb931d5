// This machine's time zone, for times that people read.

internal import Glibc

/// Converts to local time.
public enum LocalTime {
    /// The Unix time, shifted so that formatting it as UTC gives the local date and time.
    public static func shifted(_ unixSeconds: UInt64) -> UInt64 {
        var time = time_t(clamping: unixSeconds)
        var parts = unsafe tm()
        guard unsafe localtime_r(&time, &parts) != nil else { return unixSeconds }
        return UInt64(clamping: Int64(time) &+ Int64(unsafe parts.tm_gmtoff))
    }
}
