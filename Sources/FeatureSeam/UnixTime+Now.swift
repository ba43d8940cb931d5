// The wall clock, for code that does I/O. Pure code takes the time as an argument.

package import PikoHelperJobs
import PikoReactor

extension UnixTime {
    package static var now: UnixTime { UnixTime(nanoseconds: SystemClock.unixNanoseconds) }
}
