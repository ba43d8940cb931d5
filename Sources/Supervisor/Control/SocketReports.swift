// The /status reports of all nodes at the control socket.

import PikoBase
import PikoControl
import PikoFeatureSeam
import PikoJSON
import PikoReactor
import PikoRecords

/// Answers the command `report`, and the call by which another supervisor passes it on.
struct SocketReports {
    typealias Source = (_ path: String, _ reply: @escaping (Report) -> Void) -> Void

    private let parts: NodeParts
    private static let name = "report"

    init(_ parts: NodeParts, source: @escaping Source) {
        self.parts = parts
        parts.calls.serve(Self.name) { request, _, reply in
            let path = String(decoding: request, as: UTF8.self)
            guard StatusRoute(path: path)?.folder != nil, request.count <= ControlLimits.reportPathBytesMax else {
                return reply(Self.encode(Report(status: 404)))
            }
            source(path) { reply(Self.encode($0)) }
        }
    }

    var operation: Operation { Operation(command: Self.name, answer: answer) }

    /// The body stays text, so that the supervisor need not parse it.
    private func answer(_ line: JSONValue, _ reply: @escaping (JSONValue) -> Void) {
        let named = line.text("node")
        let node = ["", "local"].contains(named) ? parts.records.nodeID : named
        parts.calls.call(node, Self.name, Array(line.text("path").utf8)) { result in
            let report = Self.decode(result)
            // The command then asks that port, which forwards without a key.
            let port = result == .failure(.noClusterKey) ? parts.ports.addresses(.admin).first : nil
            let text = String(decoding: report.body, as: UTF8.self)
            reply(JSONValue(fields: ["status": .count(report.status), "text": .string(text), "admin_addr": .text(port?.description)]))
        }
    }

    private static func encode(_ report: Report) -> [UInt8] { Array("\(report.status) ".utf8) + report.body }

    private static func decode(_ result: Result<[UInt8], CallFailure>) -> Report {
        switch result {
        case .success(let bytes):
            var report = Report(status: UInt16(String(decoding: bytes.prefix(3), as: UTF8.self)) ?? 502)
            report.body = Array(bytes.dropFirst(4))
            return report
        case .failure(.unknownNode):
            return Report(status: 404)
        case .failure(.failed(let reason)):
            return .failure(502, reason)
        case .failure(let failure):
            return .failure(502, "only a command with --server.token reaches this node, because \(failure)")
        }
    }
}
