// A SIGHUP that gets an answer. `piko agent reload` sends it with sigqueue(3), and the agent signals its verdict back.
//
// Signals need no socket or folder, so they work in every unit's sandbox. An older agent sees a plain SIGHUP, and reloads without an answer.
// The answer is SIGURG, which processes ignore by default. So it harms nobody if the asker has ended and its ID has been reused.

internal import Glibc
internal import PikoBase
internal import PikoCIOCore

/// One process's request for a reload.
package struct ReloadSignal: Equatable {
    package enum Verdict: Int32 {
        case applied = 1
        case refused
        /// It is applied, except for settings that need a restart.
        case needsRestart
        /// The agent is shutting down, and has not read the file.
        case ending
    }

    /// The process that waits for the verdict.
    private let asker: Int32

    /// A signal's value is this mark, and a process ID or a verdict in the bits below it. Linux has at most 2^22 process IDs.
    private static let mark: Int32 = 0x1a5 << 22
    private static let payloadMask: Int32 = (1 << 22) - 1

    /// Nil unless the value came with such a request.
    package init?(value: Int32) {
        guard let asker = Self.payload(of: value), asker > 0 else { return nil }
        self.asker = asker
    }

    private static func payload(of value: Int32) -> Int32? {
        value & ~payloadMask == mark ? value & payloadMask : nil
    }

    /// An asker that has ended needs no answer, so a failure is ignored.
    package func answer(_ verdict: Verdict) {
        _ = cio_signal_queue(asker, SIGURG, Self.mark | verdict.rawValue)
    }

    /// Lets another process reload and answer.
    package func forward(to pid: Int32) {
        _ = cio_signal_queue(pid, SIGHUP, Self.mark | asker)
    }

    /// Asks a process to reload. Returns nil if it does not answer in time. The caller must have only one thread.
    package static func ask(_ pid: Int32, within time: Duration) throws(SystemError) -> Verdict? {
        var signal = SIGURG
        let answers = OwnedDescriptor(try unsafe cio_signal_open(&signal, 1).orThrow("signalfd"))
        // An agent may not signal root. It may signal a process whose real user is its own.
        if geteuid() == 0, let user = ProcessSignals(pid)?.user { _ = setreuid(user, 0) }
        try cio_signal_queue(pid, SIGHUP, mark | getpid()).orThrow("sigqueue")
        let deadline = SystemClock.now + time
        while SystemClock.now < deadline {
            var waiting = pollfd(fd: answers.raw, events: Int16(POLLIN), revents: 0)
            _ = unsafe poll(&waiting, 1, 100)
            var sender: pid_t = 0
            var isFromKernel = false
            var value: Int32 = 0
            guard unsafe cio_signal_read_from(answers.raw, &sender, &isFromKernel, &value) == SIGURG else { continue }
            if let verdict = payload(of: value).flatMap(Verdict.init) { return verdict }
        }
        return nil
    }
}

/// Who owns a process, and which signals it waits for, as /proc tells (proc(5)).
package struct ProcessSignals {
    package let name: String
    let user: uid_t
    private let blocked: UInt64

    /// Nil if there is no such process, or /proc hides it.
    package init?(_ pid: Int32) {
        guard let bytes = try? FileContents.read("/proc/\(pid)/status", bytesMax: 1 << 20) else { return nil }
        let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\n").map { $0.split(separator: "\t") }
        func field(_ name: Substring) -> Substring {
            lines.first { $0.first == name }?.dropFirst().first ?? ""
        }
        guard let user = uid_t(field("Uid:")), let blocked = UInt64(field("SigBlk:"), radix: 16) else { return nil }
        name = String(field("Name:"))
        self.user = user
        self.blocked = blocked
    }

    /// Our programs block the signals that they handle (`SignalSource`).
    package func blocks(_ signal: Int32) -> Bool {
        blocked & (1 << UInt64(signal - 1)) != 0
    }
}
