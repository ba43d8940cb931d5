// The limits that an HTTP/2 peer can reach. The protocol code reports them, and the metrics use their names as labels.

/// A limit of an HTTP/2 connection. The raw value is a place in shared memory: never change one.
public enum HTTP2Limit: Int, CaseIterable, Sendable {
    case streams, resets, continuations, headerTable, headerList, answers, settings, emptyFrames, controlFrames, window, time

    /// The label in metrics.
    public var name: StaticString {
        switch self {
        case .streams: "streams"
        case .resets: "resets"
        case .continuations: "continuations"
        case .headerTable: "header_table"
        case .headerList: "header_list"
        case .answers: "answers"
        case .settings: "settings"
        case .emptyFrames: "empty_frames"
        case .controlFrames: "control_frames"
        case .window: "window"
        case .time: "time"
        }
    }
}
