// Draws the agent's screen, or prints its changes as plain lines. It also receives the log, whose lines would tear the screen.
//
// It changes no terminal mode, so there is nothing to restore after a crash. A terminal that doesn't keep up misses frames.

internal import Glibc
internal import PikoBase
internal import PikoConfig
internal import PikoJSON
internal import PikoMemory
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTransport
internal import PikoWire

/// The agent's output for people.
final class LiveScreen: LogSink {
    private static let interval: Duration = .milliseconds(200)

    var inspectorURL: String? {
        get { state.inspectorURL }
        set { state.inspectorURL = newValue }
    }
    /// Nil in plain mode.
    private let terminal: ControllingTerminal?
    private var state: ScreenState = ScreenState()
    private var layout: ScreenLayout = ScreenLayout()
    private var timer: CallbackTimer?
    private var showsQRCode: Bool = false
    private var encodedURL: String?
    private var frame: String = ""
    private var size: (columns: Int, rows: Int) = (0, 0)
    private var unsent: [UInt8] = []
    private var printedCount: Int = 0
    private var timestamp: (second: UInt64, text: String) = (0, "")

    /// The format that the configuration asks for, given where this process's output goes.
    static func output(for config: AgentConfig, command: Command) -> AgentOutput {
        var destination: AgentOutput.Destination = ProgramEnvironment.isTerminal(2) ? .sharedTerminal : .file
        if ProgramEnvironment.isTerminal(1), tcgetpgrp(2) == getpgrp() {
            destination = ["", "dumb"].contains(ProgramEnvironment.variables["TERM"] ?? "") ? .dumbTerminal : .terminal
        }
        let tunesLog: Bool =
            config.log != LogConfig() || config.listeners.contains { !$0.accessLog.isDisabled && $0.accessLog != AccessLogConfig() }
        return config.output.resolved(for: destination, prefersLog: !config.showsQRCode && (command == .agentStart || tunesLog))
    }

    /// Fails for the formats that are log lines.
    init?(_ output: AgentOutput) {
        guard output == .live || output == .plain else { return nil }
        terminal = output == .live ? ControllingTerminal() : nil
        layout.usesColor = terminal != nil && ProgramEnvironment.variables["NO_COLOR", default: ""].isEmpty
    }

    func show(_ listeners: [ListenerWatch], _ config: AgentConfig, on loop: Loop) {
        state.listeners = listeners
        state.connect = config.connect
        showsQRCode = config.showsQRCode
        guard timer == nil else { return }
        timer = CallbackTimer(loop) { [unowned self] in
            update()
            timer?.schedule(after: Self.interval)
        }
        timer?.schedule(after: Self.interval)
    }

    func requestBegan() { state.runningCount += 1 }

    /// The query is left out, because it may hold secrets and screens get shared.
    func requestEnded(on connection: HTTPConnection, after duration: Duration, isReplay: Bool) {
        let second: UInt64 = SystemClock.unixNanoseconds / 1_000_000_000
        if second != timestamp.second { timestamp = (second, Timestamp.text(unixSeconds: LocalTime.shifted(second))) }
        func text(_ bytes: Span<UInt8>) -> String { String(decoding: [UInt8](copying: bytes.extracting(first: 300)), as: UTF8.self) }
        let line: RequestLine = connection.withHeadBytes { (bytes: Span<UInt8>) in
            let path: Span<UInt8> = bytes.extracting(connection.head.path(in: bytes))
            return RequestLine(
                timestamp: timestamp.text, method: text(bytes.extracting(connection.head.methodRange)),
                path: text(path.extracting(LoggedPath.range(in: path))), status: connection.summary.status, duration: duration,
                note: connection.summary.explanation ?? (isReplay ? "replay" : ""))
        }
        state.add(line)
    }

    override func write(_ line: Span<UInt8>) -> Bool {
        if let value: JSONValue = try? JSONValue.parse(line) { state.add(log: value) }
        return true
    }

    func draining() { state.ending = "finishing requests; press Ctrl+C again to quit now" }

    /// Draws the last frame and leaves the cursor below it.
    func close() {
        guard let timer: CallbackTimer = timer.take() else { return }
        timer.cancel()
        state.ending = "stopped"
        update()
        if terminal?.isForeground == true { _ = terminal?.write([0x0d, 0x0a]) }
    }

    private func update() {
        let before: ScreenLayout = layout
        layout.facts = state.facts
        let showsQRCode = showsQRCode && state.listeners.first?.uncertifiedHosts.isEmpty == true
        let link = state.listeners.first?.service?.settings.link?.link
        let url: String? = showsQRCode ? state.listeners.first?.publicURL.map { link?.url(at: $0) ?? $0 } : nil
        if url != encodedURL { (encodedURL, layout.qrCode) = (url, url.flatMap(QRCode.init)?.lines ?? []) }
        if showsQRCode, layout.qrCode.isEmpty, state.listeners.first?.isConnected() == true {
            layout.facts.append(
                .init("QR code", url == nil ? "Needs an HTTP listener and proxy.public_url on the server." : "The address is too long."))
        }
        if let terminal { draw(on: terminal) } else { printChanges(since: before) }
    }

    private func draw(on terminal: ControllingTerminal) {
        guard terminal.isForeground else { return frame = "" }
        if unsent.isEmpty {
            if state.listeners.contains(where: \.isHTTP) {
                layout.facts.append(state.statistics)
                layout.requests = state.requests.reversed()
            }
            let now: (columns: Int, rows: Int) = terminal.size
            // The last column stays empty, because terminals disagree about where the cursor goes after it.
            let next: String = layout.lines(columns: now.columns - 1, rows: now.rows).joined(separator: "\u{1B}[K\r\n")
            guard next != frame || now != size else { return }
            // Scrolling first keeps the shell's output in the history.
            let scroll: String = String(repeating: "\n", count: frame.isEmpty ? now.rows - 1 : 0)
            unsent = Array("\(scroll)\u{1B}[H\(next)\u{1B}[J".utf8)
            (frame, size) = (next, now)
        }
        unsent.removeFirst(terminal.write(unsent))
    }

    private func printChanges(since before: ScreenLayout) {
        var lines: [String] = layout.facts.filter { !before.facts.contains($0) }.map { "\($0.label): \($0.text)" }
        if layout.qrCode != before.qrCode { lines += layout.qrCode }
        let count: Int = state.finishedCount - printedCount
        printedCount = state.finishedCount
        if count > state.requests.count { lines.append("\(count - state.requests.count) requests are not shown") }
        for line in lines {
            let text: String = line + "\n"
            _ = StandardErrorSink.shared.write(text.utf8Span.span)
        }
        for request in state.requests.suffix(count) {
            let text: String = request.text + "\n"
            _ = StandardErrorSink.shared.write(access: text.utf8Span.span, mayWait: false)
        }
    }
}
