// What a proxy must know of gRPC's fields: the content type, the deadline and the status.

internal import PikoMemory

/// gRPC over HTTP/2.
public enum GRPC {
    /// In `x-piko-transport`. From an agent: it carries gRPC. In a request: the call came over HTTP/2 and needs such an agent.
    public static let offer: StaticString = "grpc/1"
    static let callField: StaticString = "x-piko-transport: grpc/1\r\n"
    static let contentTypeField: StaticString = "content-type: application/grpc\r\n"

    /// Whether the value is `application/grpc`, alone or followed by `+` or `;`. gRPC-Web is not: it works over HTTP/1.1.
    static func isContentType(_ bytes: Span<UInt8>, _ value: Range<Int>) -> Bool {
        let end: Int = value.lowerBound + 16
        // Many types begin alike, so the end comes first.
        guard end <= value.upperBound, equalsIgnoringCase(bytes, end - 4..<end, "grpc"),
            equalsIgnoringCase(bytes, value.lowerBound..<end - 4, "application/")
        else { return false }
        return end == value.upperBound || bytes[end] == UInt8(ascii: "+") || bytes[end] == UInt8(ascii: ";")
    }

    /// The request's `grpc-timeout`; nil if it is missing, invalid or longer than a year.
    public static func timeout(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Duration? {
        for field in head.fields where equalsIgnoringCase(bytes, field.name, "grpc-timeout") {
            guard (2...9).contains(field.value.count), let number = try? BodyFraming.parseLength(bytes, field.value.dropLast()) else {
                break
            }
            let time: Duration? =
                switch Unicode.Scalar(bytes[field.value.upperBound - 1]) {
                case "H": .seconds(number * 3_600)
                case "M": .seconds(number * 60)
                case "S": .seconds(number)
                case "m": .milliseconds(number)
                case "u": .microseconds(number)
                case "n": .nanoseconds(number)
                default: nil
                }
            return time.flatMap { $0 <= .seconds(365 * 86_400) ? $0 : nil }
        }
        return nil
    }

    /// The `grpc-status` among field lines.
    static func status(in lines: Span<UInt8>) -> Int? {
        var status: UInt64?
        FieldLine.forEach(in: lines) { field in
            if equalsIgnoringCase(lines, field.name, "grpc-status") { status = try? BodyFraming.parseLength(lines, field.value) }
        }
        return status.map { Int($0) }
    }
}
