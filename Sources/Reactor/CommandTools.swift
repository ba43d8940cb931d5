// What short commands need from the system: folders, files' owners, other programs and hidden input. All of it may block.

internal import Glibc

/// Folders and the owners of files.
public enum FileAccess {
    /// Creates a folder and its missing parents, for this user only.
    public static func makeFolders(_ path: String) throws(SystemError) {
        var folder = path.hasPrefix("/") ? "" : "."
        for part in path.split(separator: "/") {
            folder += "/\(part)"
            if !FileContents.isDirectory(folder) { try FileContents.makePrivateDirectory(folder) }
        }
    }

    /// Whether nothing is at the path. False if this process may not look.
    public static func isMissing(_ path: String) -> Bool { unsafe access(path, F_OK) != 0 && errno == ENOENT }

    /// Runs `body` while no other process does so for the same folder.
    public static func locking<Value, Failure: Error>(_ folder: String, _ body: () throws(Failure) -> Value) throws(Failure) -> Value {
        let number = unsafe open(folder, O_RDONLY | O_CLOEXEC)
        defer { if number >= 0 { close(number) } }
        if number >= 0 { flock(number, LOCK_EX) }
        return try body()
    }

    /// The user who owns the path; nil if nothing is there.
    public static func owner(of path: String) -> UInt32? {
        var facts = stat()
        return unsafe stat(path, &facts) == 0 ? facts.st_uid : nil
    }

    /// For root, runs `body` as the folder's owner. New files then belong to that user, and that user's links can't mislead root.
    public static func asOwner<Value, Failure: Error>(of folder: String, _ body: () throws(Failure) -> Value) throws(Failure) -> Value {
        var facts = stat()
        guard geteuid() == 0, unsafe stat(folder, &facts) == 0, facts.st_uid != 0 else { return try body() }
        let group = getegid()
        precondition(setegid(facts.st_gid) == 0 && seteuid(facts.st_uid) == 0, "root cannot act as the owner of \(folder)")
        defer { precondition(seteuid(0) == 0 && setegid(group) == 0, "cannot become root again") }
        return try body()
    }

    /// The number of a user's primary group; nil if there is no such user.
    public static func group(ofUser name: String) -> UInt32? {
        guard let entry = unsafe getpwnam(name) else { return nil }
        return unsafe entry.pointee.pw_gid
    }

    /// Sets the permissions, and the group unless it is nil.
    public static func share(_ path: String, mode: UInt32, group: UInt32? = nil) throws(SystemError) {
        if let group, unsafe chown(path, uid_t.max, group) != 0 { throw SystemError(code: errno, call: "chown \(path)") }
        if unsafe chmod(path, mode) != 0 { throw SystemError(code: errno, call: "chmod \(path)") }
    }
}

/// Other programs.
public enum Subprocess {
    private static let outputBytesMax = 1_048_576

    /// Runs a program to its end. Returns what it wrote to standard output and standard error.
    public static func run(_ words: [String]) -> (succeeded: Bool, output: String) {
        let quoted = words.map { "'" + $0.unicodeScalars.map { $0 == "'" ? "'\\''" : String($0) }.joined() + "'" }
        guard let pipe = unsafe popen("exec \(quoted.joined(separator: " ")) 2>&1 </dev/null", "re") else {
            return (false, SystemError(code: errno, call: "run \(words[0])").description)
        }
        var bytes: [UInt8] = []
        while case let byte = unsafe fgetc(pipe), byte >= 0 { if bytes.count < outputBytesMax { bytes.append(UInt8(byte)) } }
        return (unsafe pclose(pipe) == 0, String(decoding: bytes, as: UTF8.self))
    }
}

/// Standard input and output of a command.
public enum Console {
    public static let hiddenPromptAdvice =
        "cannot ask for the token, because standard error is not a terminal; pipe the token to standard input, or give --token"

    /// Reads one line of at most `bytesMax` bytes. At a terminal, it shows the prompt and hides what is typed.
    /// Nil if nobody would see that prompt, as under Ansible.
    public static func readSecret(prompt: String, bytesMax: Int) -> String? {
        var saved = termios()
        let isTerminal = unsafe tcgetattr(0, &saved) == 0
        if isTerminal {
            guard ProgramEnvironment.isTerminal(2) else { return nil }
            // Ctrl+C arrives as a byte, so that the echo is always restored.
            var hidden = saved
            hidden.c_lflag &= ~tcflag_t(ECHO | ICANON | ISIG)
            unsafe tcsetattr(0, TCSANOW, &hidden)
            InheritedOutput.write(descriptor: 2, bytes: prompt.utf8Span.span)
        }
        var line: [UInt8] = []
        var byte: UInt8 = 0
        while line.count < bytesMax, unsafe read(0, &byte, 1) == 1, ![0x03, 0x04, 0x0a].contains(byte) {
            if byte == 0x7f || byte == 0x08 { _ = line.popLast() } else { line.append(byte) }
        }
        if isTerminal {
            unsafe tcsetattr(0, TCSANOW, &saved)
            let end = "\n"
            InheritedOutput.write(descriptor: 2, bytes: end.utf8Span.span)
            if byte == 0x03 { raise(SIGINT) }
        }
        return String(decoding: line, as: UTF8.self)
    }

    /// Whether the pipe, socket or terminal at standard output has lost its reader.
    public static var isOutputClosed: Bool {
        var request = pollfd(fd: 1, events: 0, revents: 0)
        return unsafe poll(&request, 1, 0) == 1
    }
}
