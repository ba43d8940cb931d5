// Values that several programs configure, each with its table of keys, and the rules that many keys share.

public import PikoBase
import PikoText

/// Which of the kernel's interfaces the event loop uses.
public enum IOBackend: String, Sendable, SettingWord {
    /// io_uring where the kernel and its limits allow it, else epoll.
    case auto
    case ioUring = "io_uring"
    case epoll

    package static let help = """
        The kernel interface for network I/O. auto tries io_uring and falls back to epoll; the startup log says which is used and \
        why. With io_uring or epoll, the program fails to start if that interface is unavailable.
        """
}

/// How the bytes of streams travel between an agent, or `forward`, and a server.
public enum TransportChoice: String, Sendable, SettingWord {
    /// `direct` where the server takes it, else `mux`.
    case auto
    /// One TCP connection for each stream; a server that does not take it is refused.
    case direct
    /// WebSocket, as every server speaks it.
    case mux
}

/// Whether a client's requests go to the same agent each time.
public enum AffinityChoice: String, Sendable, SettingWord {
    case off
    /// By the client's address.
    case address
    /// By a cookie that the server sets.
    case cookie
}

/// Which log lines are written.
public struct LogConfig: Equatable, Sendable {
    /// The least severe level that is written.
    public var level = LogLevel.info
    /// Subsystems of which every level is written.
    public var subsystems: [String] = []

    public init() {}

    package static let settings: [Setting<LogConfig>] = [
        Setting("level", \.level, "The minimum level to log."),
        Setting(
            "subsystems", list: \.subsystems, placeholder: "NAME", amend: Rule.subsystem,
            "Log everything from these subsystems (such as proxy or upstream), regardless of the level."),
    ]
}

/// Which headers an access log shows: a fixed list, another list in its place, or the fixed list without some.
public struct HeaderFilter: Equatable, Sendable {
    /// Names of the only headers that are logged; empty means that this list says nothing.
    public var allowList: [String] = []
    /// Names of the headers that are not logged.
    public var blockList: [String] = []

    public init() {}

    static let settings: [Setting<HeaderFilter>] = [
        Setting(
            "allow_list", list: \.allowList, placeholder: "HEADER", amend: Rule.headerName,
            "Log these headers in place of the default ones (docs/observability.md); \"*\" names all. Can't be combined with block_list."
        ).restriction,
        Setting(
            "block_list", list: \.blockList, placeholder: "HEADER", amend: Rule.headerName,
            "Leave these out of the default headers. Can't be combined with allow_list."
        ).restriction,
    ]

    func validate(_ path: String) throws(ConfigError) {
        if !allowList.isEmpty && !blockList.isEmpty {
            throw ConfigError("\(path): allow_list and block_list can't both be set")
        }
    }
}

/// How lines of the log of requests look.
public enum AccessLogForm: String, SettingWord {
    /// One JSON object a line, or what a person at a terminal reads.
    case json
    /// Apache's combined format.
    case combined
}

/// The log of requests.
public struct AccessLogConfig: Equatable, Sendable {
    /// The level of its lines.
    public var level = LogLevel.info
    /// Whether it is not written at all.
    public var isDisabled = false
    public var form = AccessLogForm.json
    /// The share of requests that is logged, beside those that fail.
    public var sample = 1.0
    /// Whether credentials are written as they came.
    public var showsSecrets = false
    public var requestHeaders = HeaderFilter()
    public var responseHeaders = HeaderFilter()

    public init() {}

    package static let settings: [Setting<AccessLogConfig>] =
        [
            Setting(
                "level", \.level,
                "The log level for requests. Responses with status 500 or above are logged at warn or higher."),
            Setting("disable", \.isDisabled, "Log no requests."),
            Setting(
                "format", \.form,
                """
                json logs one object per line with all fields. combined uses Apache's combined log format, without query strings. \
                TCP connections are always logged as json.
                """),
            Setting(
                "sample", \.sample, check: Rule.within(0...1),
                """
                The fraction of requests to log, from 0 to 1. The trace ID decides, so all nodes and agents log the same requests. \
                Statuses of 500 and above, aborted requests and TCP connections are always logged.
                """),
            Setting(
                "show_secrets", \.showsSecrets,
                """
                Log all headers that the lists permit as they came, with their credentials and whole URLs. Use only briefly, \
                while debugging.
                """),
        ]
        + Setting.group("request_headers", \.requestHeaders, HeaderFilter.settings)
        + Setting.group("response_headers", \.responseHeaders, HeaderFilter.settings)

    package func validate(_ path: String) throws(ConfigError) {
        try requestHeaders.validate("\(path).request_headers")
        try responseHeaders.validate("\(path).response_headers")
    }
}

/// Rules for one value, for `Setting`'s `check`: what is wrong with it, or nil.
package enum Rule {
    package static func within(_ range: ClosedRange<Double>) -> @Sendable (Double) -> String? {
        { range.contains($0) ? nil : "is not between \(range.lowerBound.settingText) and \(range.upperBound.settingText)" }
    }

    @Sendable package static func notNegative(_ duration: Duration) -> String? {
        duration < .zero ? "must not be negative" : nil
    }

    @Sendable package static func positive(_ duration: Duration) -> String? {
        duration <= .zero ? "must be longer than zero" : nil
    }

    /// The name of a header, which is a token (RFC 9110, section 5.1).
    @Sendable static func headerName(_ text: String) -> Amendment? {
        name(text, "is not a header's name (for example X-Api-Key); write one name for each item", isTokenByte)
    }

    /// A subsystem as log lines name it.
    @Sendable static func subsystem(_ text: String) -> Amendment? {
        name(text, "is not a subsystem's name (for example proxy.http); write one name for each item") {
            $0 > 0x20 && $0 != UInt8(ascii: ",") && $0 != UInt8(ascii: ";")
        }
    }

    /// One name. A text that holds several, with anything between them, is taken for these.
    private static func name(_ text: String, _ refusal: String, _ isNameByte: (UInt8) -> Bool) -> Amendment? {
        if text.utf8.allSatisfy(isNameByte) { return nil }
        return Amendment(refusal: refusal, instead: text.utf8.split { !isNameByte($0) }.map { String(decoding: $0, as: UTF8.self) })
    }

    private static func isTokenByte(_ byte: UInt8) -> Bool {
        ASCII.isAlphanumeric(byte) || "!#$%&'*+-.^_`|~".utf8.contains(byte)
    }

    /// Shorter, an answer could be late; longer, routers forget the connection.
    @Sendable static func keepAlive(_ duration: Duration) -> String? {
        duration >= .seconds(15) && duration <= .seconds(900) ? nil : "is not between 15s and 15m"
    }

    /// The name of a TCP congestion control.
    @Sendable package static func congestionControl(_ name: String) -> String? {
        let isName = name.utf8.count < 16 && name.utf8.allSatisfy { $0 == 0x5f || $0 >= 0x30 && $0 <= 0x39 || $0 >= 0x61 && $0 <= 0x7a }
        return isName ? nil : "is not the name of a congestion control, such as bbr"
    }

    /// A whole number within bounds.
    package static func within(_ range: ClosedRange<Int>) -> @Sendable (Int) -> String? {
        { range.contains($0) ? nil : "is not between \(range.lowerBound) and \(range.upperBound)" }
    }

    /// The URL of a server.
    @Sendable static func serverURL(_ text: String) -> String? {
        do throws(SettingError) {
            _ = try ServerURL(settingText: text)
            return nil
        } catch {
            return error.message
        }
    }

    /// What a service may get as `Host`: a name or an address, with a port or without one.
    @Sendable static func hostHeader(_ text: String) -> String? {
        if text.isEmpty { return nil }
        guard let (host, _) = AddressText.split(text, defaultPort: 0), AddressText.isHost(host) else {
            return "is not a host (for example rewrite, localhost or shop.example.com:8080)"
        }
        return nil
    }

    /// What a service is asked for: goes into a request's first line as it is.
    @Sendable static func healthPath(_ text: String) -> String? {
        if text.isEmpty || text.utf8.first == UInt8(ascii: "/") && text.utf8.allSatisfy({ (0x21...0x7e).contains($0) }) { return nil }
        return "is not a path (for example /healthz)"
    }

    /// The name of an endpoint, which is a segment of a URL's path.
    @Sendable package static func endpoint(_ name: String) -> String? {
        if name.isEmpty { return "is empty; an endpoint needs a name" }
        if name.utf8.count > 255 { return "is longer than 255 bytes" }
        return name.utf8.allSatisfy(AddressText.isSegmentByte) ? nil : "is not an endpoint's name (letters, digits, - . _ ~)"
    }

    /// A user, or a user and a group, or nothing. Whether they exist is found out at start.
    @Sendable package static func account(_ text: String) -> String? {
        if text.isEmpty { return nil }
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        let isSound = parts.count <= 2 && parts.allSatisfy { part in
            !part.isEmpty && part.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f && $0 != UInt8(ascii: "/") }
        }
        return isSound ? nil : "is not of the form USER or USER:GROUP"
    }

    /// The path of a Unix socket, or nothing.
    @Sendable package static func socketPath(_ path: String) -> String? {
        if path.isEmpty { return nil }
        if path.utf8.count > 107 { return "is longer than 107 bytes, the limit for a Unix socket's path" }
        return path.utf8.contains(0) ? "holds a zero byte" : nil
    }
}

extension Rule {
    /// A block of addresses.
    @Sendable package static func addressBlock(_ text: String) -> String? {
        do throws(AddressBlockError) {
            _ = try AddressBlock(text)
            return nil
        } catch {
            return error.message
        }
    }
}
