// An existing file that is changed in place, such as a log.

internal import Glibc

/// An open file. One thread may sync it while another writes.
package final class WritableFile: Sendable {
    package let path: String
    private let descriptor: Int32

    package init(_ path: String) throws(SystemError) {
        let opened = unsafe Glibc.open(path, O_WRONLY | O_CLOEXEC | O_NONBLOCK)
        if opened < 0 { throw SystemError(code: errno, call: "open \(path)") }
        self.path = path
        descriptor = opened
    }

    deinit { close(descriptor) }

    /// Whether the path still leads to this file, and the file has this size.
    package func isInPlace(size: Int) -> Bool {
        var (own, named) = (stat(), stat())
        guard unsafe fstat(descriptor, &own) == 0, unsafe stat(path, &named) == 0 else { return false }
        return own.st_dev == named.st_dev && own.st_ino == named.st_ino && own.st_size == size
    }

    /// Hands the bytes to the kernel, without waiting for the disk. After a failure, the file may have some of them.
    package func write(_ bytes: [UInt8], at offset: Int) throws(SystemError) {
        var written = 0
        while written < bytes.count {
            let count = unsafe bytes[written...].withUnsafeBytes {
                unsafe pwrite(descriptor, $0.baseAddress, $0.count, off_t(offset + written))
            }
            if count < 0 && errno == EINTR { continue }
            if count <= 0 { throw SystemError(code: count == 0 ? ENOSPC : errno, call: "write \(path)") }
            written += count
        }
    }

    package func truncate(to size: Int) throws(SystemError) {
        if ftruncate(descriptor, off_t(size)) != 0 { throw SystemError(code: errno, call: "write \(path)") }
    }

    /// Waits until the disk has what was written.
    package func sync() throws(SystemError) {
        if fdatasync(descriptor) != 0 { throw SystemError(code: errno, call: "write \(path)") }
    }
}
