// Reads the API's JSON. An object's author controls how deeply its `managedFields` nest, so deep values are dropped before parsing.
// Otherwise one object could make a whole list unreadable.

internal import PikoJSON
internal import PikoTelemetry

/// One response, or one line of a watch.
enum APIDocument {
    /// An object has at most 1.5 MB in etcd, and escaping can make it several times longer.
    static let bytesMax = 16_777_216
    /// The depth of a backend's port in a list of Ingresses, which is the deepest value that the controller reads.
    private static let depthMax = 12

    static func parse(_ bytes: some Sequence<UInt8>) throws(APIFailure) -> JSONValue {
        let shallow = withoutDeepValues(bytes)
        do throws(JSONError) {
            return try JSONValue.parse(shallow.span, bytesMax: bytesMax)
        } catch {
            throw APIFailure("the answer is not JSON: \(error.reason)")
        }
    }

    /// Empties the arrays and objects below `depthMax`.
    private static func withoutDeepValues(_ bytes: some Sequence<UInt8>) -> [UInt8] {
        var result: [UInt8] = []
        var depth = 0
        var isInString = false
        var isEscaped = false
        for byte in bytes {
            var level = depth
            if isInString {
                isInString = isEscaped || byte != UInt8(ascii: "\"")
                isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
            } else if byte == UInt8(ascii: "\"") {
                isInString = true
            } else if byte == UInt8(ascii: "{") || byte == UInt8(ascii: "[") {
                depth += 1
            } else if byte == UInt8(ascii: "}") || byte == UInt8(ascii: "]") {
                depth -= 1
                level = depth
            }
            if level <= depthMax { result.append(byte) }
        }
        return result
    }
}

/// Why a request to the API failed.
struct APIFailure: Error, Equatable, CustomStringConvertible {
    /// The HTTP status, or the code of a watch's error. Nil if the API gave none.
    var status: Int?
    var description: String

    static let tooLarge = APIFailure("the answer is larger than \(APIDocument.bytesMax) bytes")

    init(_ description: String) { self.description = description }

    /// `answer` is a Status object, if the API sent one.
    init(status: Int, answer: JSONValue?) {
        self.status = status
        description = "status \(status)" + (answer?["message"]?.string.map { ": \($0.prefix(500))" } ?? "")
    }
}
