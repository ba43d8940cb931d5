// A lock on a file, which the kernel releases when its process ends. It also works between machines that share an NFS folder.
internal import Glibc

/// Holds the lock for as long as it lives.
package final class FileLock {
    private let file: OwnedDescriptor

    /// Creates the file if needed, and never waits. Nil: another holder has the lock.
    package init?(_ path: String) throws(SystemError) {
        let opened = unsafe Glibc.open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
        if opened < 0 { throw SystemError(code: errno, call: "create \(path)") }
        file = OwnedDescriptor(opened)
        if flock(opened, LOCK_EX | LOCK_NB) == 0 { return }
        if errno == EWOULDBLOCK { return nil }
        throw SystemError(code: errno, call: "lock \(path)")
    }
}
