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
    /// What the answer has taken from `room`.
    private var takenBytes = 0

    private static let answerBytesMax = 24 << 20
    /// For all answers that this worker is collecting. The start of each is free, so that long reports can't fail short answers.
    private static let room = ByteBudget(bytes: 67_108_864)
    private static let freeBytes = 65_536
    private static let types: [StaticString] = [
        "application/json; charset=utf-8", "text/plain; version=0.0.4; charset=utf-8", "application/json", "text/plain",
    ]

    /// Asks for the path, with these field lines. Calls `done` once, with nil if there is no answer. The caller keeps the deadline.
    init(_ loop: Loop, _ node: Channel, path: String, fields: [UInt8], done: @escaping (ForwardedAnswer?) -> Void) {
        self.node = node
        self.done = done
        let lines = fields.split { $0 == 0x0D || $0 == 0x0A }.map { String(decoding: $0, as: UTF8.self) }
        let request = ClientRequest(.get, path, host: node.peer?.description ?? "node", fields: lines)
        let client = HTTPClient(loop, deadline: .never, bytesMax: Self.answerBytesMax)
        client.isEnough = { [weak self] response in self?.reserve(response.body.count) != true }
        client.send(request, over: node) { [weak self] outcome in
            let done = self?.done
            self?.close()
            done?((try? outcome.get()).map { Self.answer($0) })
        }
    }

    deinit { Self.room.giveBack(takenBytes) }

    /// Whether this is a Unix socket to the supervisor, which carries the request between nodes (`AdminRelay`).
    static func isRelayed(_ descriptor: borrowing OwnedDescriptor) -> Bool { SocketAddress.name(of: descriptor.raw) == nil }

    /// Returns false if there is no room for a body of this size.
    private func reserve(_ bodyBytes: Int) -> Bool {
        let more = max(0, bodyBytes - Self.freeBytes - takenBytes)
        guard Self.room.take(more) else { return false }
        takenBytes += more
        return true
    }

    private static func answer(_ response: ClientResponse) -> ForwardedAnswer {
        if response.isComplete { return ForwardedAnswer(status: response.status, contentType: contentType(response), body: response.body) }
        let body = Array("{\"error\":\"too many status requests at once; try again\"}".utf8)
        return ForwardedAnswer(status: 503, contentType: "application/json; charset=utf-8", body: body)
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
