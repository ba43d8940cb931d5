// Starts another program for a test.
//
// Foundation's `Process.run` reads past its buffer while it lists more than about 1,300 open descriptors, and then crashes now and then.
// The tests of all modules share one process, which has that many.

import Foundation

/// A running program. Its standard output and error share one pipe.
final class ChildProgram {
    private let inputPipe = Pipe()
    private let outputPipe = Pipe()
    private var pid: pid_t = 0
    /// Nil until the program's end was seen.
    private var status: Int32?

    var input: FileHandle { inputPipe.fileHandleForWriting }
    var output: FileHandle { outputPipe.fileHandleForReading }

    init(_ program: String, _ arguments: [String]) throws {
        let (childInput, childOutput) = (inputPipe.fileHandleForReading, outputPipe.fileHandleForWriting)
        for end in [input, output, childInput, childOutput] { _ = fcntl(end.fileDescriptor, F_SETFD, FD_CLOEXEC) }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_adddup2(&actions, childInput.fileDescriptor, STDIN_FILENO)
        posix_spawn_file_actions_adddup2(&actions, childOutput.fileDescriptor, STDOUT_FILENO)
        posix_spawn_file_actions_adddup2(&actions, childOutput.fileDescriptor, STDERR_FILENO)
        let words = ([program] + arguments).map { strdup($0) }
        let variables = ProcessInfo.processInfo.environment.map { strdup("\($0.key)=\($0.value)") }
        defer { for text in words + variables { free(text) } }
        let code = posix_spawn(&pid, program, &actions, nil, words + [nil], variables + [nil])
        guard code == 0 else { throw NSError(domain: NSPOSIXErrorDomain, code: Int(code)) }
        try childInput.close()
        try childOutput.close()
    }

    var isRunning: Bool {
        reap(options: WNOHANG)
        return status == nil
    }

    /// Waits for the program's end. True if it exited with 0.
    func succeeds() -> Bool {
        while status == nil { reap(options: 0) }
        return status == 0
    }

    /// Reads until the program has closed its output.
    func allOutput() -> String { String(decoding: output.readDataToEndOfFile(), as: UTF8.self) }

    func stop() {
        guard isRunning else { return }
        kill(pid, SIGKILL)
        _ = succeeds()
    }

    private func reap(options: Int32) {
        guard status == nil else { return }
        var found: Int32 = 0
        let result = waitpid(pid, &found, options)
        if result == pid { status = found }
        if result < 0, errno != EINTR { status = -1 }
    }
}
