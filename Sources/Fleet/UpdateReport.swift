// What a device says about its program: the member `update` of its report. A device that never had an update leaves it out.

public import PikoJSON
import PikoText

/// The state of a device's update.
public struct UpdateReport: Equatable, Sendable {
    public enum State: String, Sendable {
        case downloading
        case onTrial = "on trial"
        /// The kept program runs.
        case kept
        /// The device has kept a program, but the installed one runs.
        case notRunning = "not running"
    }

    /// Nil if the device has no stored program, as after a revert.
    public var state: State?
    /// How much of the program has arrived, while it is downloading.
    public var percent = 0
    public var installed: ProgramVersion?
    /// The version of the kept program.
    public var kept: ProgramVersion?
    /// The serial of the kept text, which outlasts a revert.
    public var serial: Int64?
    /// The SHA-256 of the file `kept`, in hex. It tells which text the device has kept, and under which key.
    public var signed: String?
    /// How often the installed program has taken a stored one's place since the boot.
    public var fallbacks = 0

    public init() {}

    /// Takes only known members of a bounded size, so the JSON may come from a stranger.
    public init(json: JSONValue) {
        state = State(rawValue: json.text("state"))
        percent = Int(min(json.number("percent"), 100))
        installed = ProgramVersion(json.text("installed"))
        kept = ProgramVersion(json.text("kept"))
        serial = json["serial"]?.integer
        signed = Hex.decode(json.text("signed").utf8).flatMap { $0.count == 32 ? Hex.encode($0) : nil }
        fallbacks = Int(json.number("fallbacks"))
    }

    public var json: JSONValue {
        JSONValue(fields: [
            "state": state.map { .string($0.rawValue) },
            "percent": state == .downloading ? .count(percent) : nil,
            "installed": installed.map { .string($0.description) },
            "kept": kept.map { .string($0.description) },
            "serial": serial.map { .integer($0) },
            "signed": signed.map { .string($0) },
            "fallbacks": .count(fallbacks),
        ])
    }

    /// The state for people, such as "downloading 40%". Empty if there is none.
    public var summary: String { state == .downloading ? "downloading \(percent)%" : state?.rawValue ?? "" }
}
