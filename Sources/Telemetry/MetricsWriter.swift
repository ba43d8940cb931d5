// Writes the Prometheus text format, for both the server and the agent.

public import PikoMemory

/// Writes families of metrics one after the other.
public struct MetricsWriter: ~Copyable {
    /// What was written.
    public var text = ByteBuffer()
    private var name: StaticString = ""

    public typealias Labels = [(name: String, value: String)]

    /// What a family's values mean.
    public enum Kind: Sendable {
        case counter
        case gauge
        case histogram
    }

    public init() {}

    /// Begins a family; its values follow. `isBegun`: in a text before this one, of which this one is the next piece.
    public mutating func family(_ name: StaticString, _ kind: Kind, _ help: StaticString, isBegun: Bool = false) {
        self.name = name
        if isBegun { return }
        text.append("# HELP " as StaticString)
        text.append(name)
        text.append(" " as StaticString)
        text.append(help)
        text.append("\n# TYPE " as StaticString)
        text.append(name)
        switch kind {
        case .counter: text.append(" counter\n" as StaticString)
        case .gauge: text.append(" gauge\n" as StaticString)
        case .histogram: text.append(" histogram\n" as StaticString)
        }
    }

    /// A histogram of durations. `bounds` are in nanoseconds; `counts` are of the buckets, of what is beyond, and the sum.
    public mutating func histogram(_ name: StaticString, _ help: StaticString, _ bounds: [UInt64], _ counts: [UInt64]) {
        precondition(counts.count == bounds.count + 2, "a count for each bucket, one beyond, and the sum")
        family(name, .histogram, help)
        buckets(bounds.map(Self.secondsText), counts, sum: Self.secondsText(counts[bounds.count + 1]))
    }

    /// Writes one series of a histogram family. `counts` starts with one count for each bound and one for larger values.
    public mutating func buckets(_ bounds: [String], _ counts: [UInt64], sum: String, _ labels: Labels = []) {
        var bucketLabels = labels + [("le", "")]
        var total: UInt64 = 0
        for bucket in 0...bounds.count {
            total &+= counts[bucket]
            bucketLabels[labels.count].value = bucket < bounds.count ? bounds[bucket] : "+Inf"
            sample(String(total), bucketLabels, suffix: "_bucket")
        }
        sample(sum, labels, suffix: "_sum")
        sample(String(total), labels, suffix: "_count")
    }

    /// Writes a value of the family. Label values are escaped; label names are not.
    public mutating func value(_ value: UInt64, _ labels: Labels = []) { sample(String(value), labels) }

    /// Writes a value whose labels are already in the text format.
    mutating func value(_ value: UInt64, formattedLabels labels: StaticString) {
        sample(String(value), [], suffix: labels.utf8CodeUnitCount == 0 ? "" : "{\(labels)}")
    }

    /// Nanoseconds as a value in seconds.
    public mutating func seconds(_ nanoseconds: UInt64, _ labels: Labels = []) { sample(Self.secondsText(nanoseconds), labels) }

    /// Formats nanoseconds as seconds, without rounding or trailing zeros.
    static func secondsText(_ nanoseconds: UInt64) -> String {
        var fraction = String(nanoseconds % 1_000_000_000 + 1_000_000_000).dropFirst()
        while fraction.last == "0" { fraction.removeLast() }
        return "\(nanoseconds / 1_000_000_000)\(fraction.isEmpty ? "" : ".")\(fraction)"
    }

    private mutating func sample(_ value: String, _ labels: Labels, suffix: String = "") {
        text.append(name)
        text.append(suffix)
        for (index, label) in labels.enumerated() {
            text.append(UInt8(ascii: index == 0 ? "{" : ","))
            text.append(label.name)
            text.append("=\"" as StaticString)
            for byte in label.value.utf8 { escape(byte) }
            text.append("\"" as StaticString)
        }
        text.append((labels.isEmpty ? " " : "} ") as StaticString)
        text.append(value)
        text.append("\n" as StaticString)
    }

    /// A gauge of one value.
    public mutating func gauge(_ name: StaticString, _ help: StaticString, _ value: UInt64) {
        family(name, .gauge, help)
        self.value(value)
    }

    /// A counter of one value.
    public mutating func counter(_ name: StaticString, _ help: StaticString, _ value: UInt64) {
        family(name, .counter, help)
        self.value(value)
    }

    private mutating func escape(_ byte: UInt8) {
        switch byte {
        case UInt8(ascii: "\\"): text.append("\\\\" as StaticString)
        case UInt8(ascii: "\""): text.append("\\\"" as StaticString)
        case UInt8(ascii: "\n"): text.append("\\n" as StaticString)
        default: text.append(byte)
        }
    }
}
