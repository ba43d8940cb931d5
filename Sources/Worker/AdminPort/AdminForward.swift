// A request on the admin port that another node answers. The supervisor makes the connection, to the admin port of a node that it
// knows and to nothing else; the request is written anew, without what names the node, so it can't go round; the answer is read
// whole, within a time and a size, and passed on.

import PikoBase
import PikoMemory
import PikoReactor
import PikoTransport
import PikoWire

/// What another node answered.
struct ForwardedAnswer {
    var status: Int
    var contentType: StaticString
    var body: [UInt8]
}

/// One request at another node.
final class AdminForward {
    private let node: Channel
    private var done: ((ForwardedAnswer?) -> Void)?

    private static let answerBytesMax = 24 << 20
    private static let types: [StaticString] = [
        "application/json; charset=utf-8", "text/plain; version=0.0.4; charset=utf-8", "application/json", "text/plain",
    ]

    /// Asks for the path, with these field lines. Calls `done` once, with nil if there is no answer. The caller keeps the deadline.
    init(_ loop: Loop, _ node: Channel, _ method: Method = .get, path: String, fields: [UInt8], done: @escaping (ForwardedAnswer?) -> Void) {
        self.node = node
        self.done = done
        let lines = fields.split { $0 == 0x0D || $0 == 0x0A }.map { String(decoding: $0, as: UTF8.self) }
        let request = ClientRequest(method, path, host: node.peer?.description ?? "node", fields: lines)
        HTTPClient(loop, deadline: .never, bytesMax: Self.answerBytesMax).send(request, over: node) { [weak self] outcome in
            let done = self?.done
            self?.close()
            done?((try? outcome.get()).map { ForwardedAnswer(status: $0.status, contentType: Self.contentType($0), body: $0.body) })
        }
    }

    /// Cancels the request.
    func close() {
        done = nil
        node.abort()
    }

    private static func contentType(_ response: ClientResponse) -> StaticString {
        guard let value = response.head.firstValue(of: .contentType) else { return "application/octet-stream" }
        return types.first { $0.description.utf8.elementsEqual(response.headBytes[value]) } ?? "text/plain"
    }
}
