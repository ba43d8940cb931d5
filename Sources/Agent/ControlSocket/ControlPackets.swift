// The two packets on an agent's control socket. Their form never changes, because the installed command also asks updated agents.

internal import Glibc
internal import PikoReactor

/// The packet that asks. It is one word.
enum ControlRequest: String {
    case reload
    case upgrade
    case stop

    /// The signal that has the same effect, but gets no answer.
    var signal: Int32 {
        switch self {
        case .reload: SIGHUP
        case .upgrade: SIGUSR2
        case .stop: SIGTERM
        }
    }

    var signalName: String {
        switch self {
        case .reload: "HUP"
        case .upgrade: "USR2"
        case .stop: "TERM"
        }
    }

    var bytes: [UInt8] { Array(rawValue.utf8) }
}

/// The packet that answers: `ok TEXT` or `failed TEXT`. The text is for people.
enum ControlAnswer: Equatable {
    case ok(String)
    case failed(String)

    static let bytesMax = 4096

    /// Nil unless the packet has one of the two forms.
    init?(_ bytes: [UInt8]) {
        let word = bytes.prefix { $0 != UInt8(ascii: " ") }
        let text = String(decoding: bytes.dropFirst(word.count + 1), as: UTF8.self)
        switch String(decoding: word, as: UTF8.self) {
        case "ok": self = .ok(text)
        case "failed": self = .failed(text)
        default: return nil
        }
    }

    var bytes: [UInt8] {
        switch self {
        case .ok(let text): Array("ok \(text)".utf8.prefix(Self.bytesMax))
        case .failed(let text): Array("failed \(text)".utf8.prefix(Self.bytesMax))
        }
    }
}

extension ProcessSocket {
    init(agent process: Int32) {
        self.init(program: "piko-agent", process: process)
    }
}
