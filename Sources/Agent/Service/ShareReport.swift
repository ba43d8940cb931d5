// What an installed share tells `piko service`: the facts of the live screen, in a file that only its user and root can read.

internal import PikoConfig
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry
internal import PikoText

/// The file's contents.
struct ShareReport: Equatable {
    enum State: String {
        case connecting, failing, online
    }

    static let fileVariable = "PIKO_REPORT_FILE"
    /// Keeps the file well below the size that its reader accepts.
    private static let rowsMax = 100

    private(set) var state = State.connecting
    private let facts: [ScreenLayout.Fact]
    /// The table for a terminal, and the facts above it. An agent may report neither.
    private(set) var rows: [OnlineTable.Row]
    private var summary: [ScreenLayout.Fact]
    /// The login that the share uses.
    let profile: String?

    init(_ screen: ScreenState) {
        facts = screen.facts
        rows = Array(screen.rows.prefix(Self.rowsMax))
        summary = screen.summary
        profile = Login.name(ofTokenFile: screen.connect.token.file)
        let omitted = screen.listeners.count - rows.count
        if omitted > 0 { summary.append(ScreenLayout.Fact("More", "\(omitted) listeners are not shown")) }
        let offline = screen.listeners.filter { !$0.isConnected() }
        if offline.contains(where: { $0.failure != nil }) {
            state = .failing
        } else if offline.isEmpty, screen.listeners.allSatisfy({ $0.uncertifiedHosts.isEmpty || !$0.addresses.isEmpty }) {
            state = .online
        }
    }

    init(_ json: JSONValue) {
        state = State(rawValue: json.text("state")) ?? .connecting
        func fact(_ json: JSONValue) -> ScreenLayout.Fact { ScreenLayout.Fact(TerminalText.safe(json.text("label")), json.text("text")) }
        facts = json.items("facts").map(fact)
        summary = json.items("summary").map(fact)
        rows = json.items("endpoints").map { OnlineTable.Row($0) }
        profile = json["profile"]?.string
    }

    var json: JSONValue {
        func list(_ facts: [ScreenLayout.Fact]) -> JSONValue {
            .array(facts.map { JSONValue(fields: ["label": .string($0.label), "text": .string($0.text)]) })
        }
        return JSONValue(fields: [
            "state": .string(state.rawValue), "facts": list(facts), "summary": list(summary), "endpoints": .array(rows.map(\.json)),
            "profile": profile.map { .string($0) },
        ])
    }

    /// Only the server knows the ports that its operator has given to an endpoint. `online`: its list of the user's endpoints.
    mutating func addPublicPorts(from online: [JSONValue]) {
        for (index, row) in rows.enumerated() {
            let ports = online.first { $0.text("name") == row.name }?["public_ports"]?.allStrings ?? []
            rows[index].otherAddresses += ports.filter { !row.address.hasSuffix($0) }.map { "the public port \($0)" }
        }
    }

    /// With the table of `piko status` at a terminal of that width.
    func text(columns: Int?) -> String {
        guard let columns, !rows.isEmpty else { return text }
        let top = summary.flatMap { TextLayout.wrap($0.text, after: Self.line($0.label, ""), columns: columns) }
        let table = OnlineTable.lines(rows, title: state == .online ? "ONLINE" : "ENDPOINT", columns: columns)
        return (top + [""] + table + [""]).joined(separator: "\n")
    }

    var text: String { facts.map { Self.line($0.label, $0.text) }.joined(separator: "\n") }

    static func line(_ label: String, _ text: String) -> String { "  \(TerminalText.pad(label, 10))\(text)" }
}

/// Keeps the file up to date.
final class ShareReporter {
    /// A connection, its claims and its certificates are reported one after another.
    private static let settlingTime = Duration.milliseconds(200)

    var screen = ScreenState()
    private var written: ShareReport?
    private var timer: CallbackTimer?

    /// Nil unless this agent is an installed share.
    init?(_ context: ProgramContext) {
        guard let file = ProgramEnvironment.variables[ShareReport.fileVariable] else { return nil }
        timer = CallbackTimer(context.loop) { [unowned self] in write(to: file, context.logger) }
    }

    func changed() {
        if timer?.isScheduled == false { timer?.schedule(after: Self.settlingTime) }
    }

    private func write(to file: String, _ logger: Logger) {
        let report = ShareReport(screen)
        guard report != written else { return }
        written = report
        do throws(SystemError) {
            try FileContents.replace(file, with: report.json.documentBytes, isDurable: false)
        } catch {
            logger.warn(.main, "cannot save the state for piko service list") { $0.field("err", error.description) }
        }
    }
}
