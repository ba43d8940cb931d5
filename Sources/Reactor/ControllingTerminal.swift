// The process's terminal, for a program that draws on it and must never wait for it.

internal import Glibc

/// A separate, non-blocking descriptor of the controlling terminal. The inherited descriptors are shared with the shell and stay blocking.
public final class ControllingTerminal {
    private let descriptor: OwnedDescriptor

    /// Fails if the process has no terminal.
    public init?() {
        let number: Int32 = unsafe open("/dev/tty", O_WRONLY | O_NONBLOCK | O_CLOEXEC | O_NOCTTY)
        guard number >= 0 else { return nil }
        descriptor = OwnedDescriptor(number)
    }

    /// False for a background job, and after the terminal has closed.
    public var isForeground: Bool { tcgetpgrp(descriptor.raw) == getpgrp() }

    /// The size in characters; 80 by 24 if the terminal does not report one.
    public var size: (columns: Int, rows: Int) { Self.size(of: descriptor.raw) }

    /// The width of standard output; nil unless that is a terminal.
    public static var outputColumns: Int? { isatty(1) == 1 ? size(of: 1).columns : nil }

    private static func size(of descriptor: Int32) -> (columns: Int, rows: Int) {
        var window: winsize = winsize()
        guard unsafe ioctl(descriptor, UInt(TIOCGWINSZ), &window) == 0, window.ws_col > 0, window.ws_row > 0 else { return (80, 24) }
        return (Int(window.ws_col), Int(window.ws_row))
    }

    /// Returns how many of the bytes the terminal accepted.
    public func write(_ bytes: [UInt8]) -> Int { max(0, unsafe Glibc.write(descriptor.raw, bytes, bytes.count)) }
}
