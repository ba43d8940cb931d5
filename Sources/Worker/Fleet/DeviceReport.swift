// What an agent says about itself. Agents are strangers, so only known members of a bounded size get into the inventory.

import PikoConfig
import PikoTelemetry

/// Checks reports.
enum DeviceReport {
    private static let bytesMax = 12_288

    /// The known members of a report. Nil if it is too large.
    static func members(of call: JSONValue) -> [JSONMember]? {
        func text(_ value: JSONValue?, _ bytesMax: Int = 64) -> JSONValue {
            .string(String(decoding: (value?.string ?? "").utf8.prefix(bytesMax), as: UTF8.self))
        }
        var names: Set<String> = []
        let labels = (call["labels"]?.allMembers ?? []).prefix(DeviceConfig.labelsMax).filter { names.insert($0.name).inserted }
        let order = call["order"].map { order in
            JSONValue(fields: ["id": text(order["id"]), "state": text(order["state"]), "detail": text(order["detail"], 4_096)])
        }
        let report = JSONValue(fields: [
            "host": text(call["host"]), "labels": .object(labels.map { JSONMember($0.name, text($0.value, DeviceConfig.labelBytesMax)) }),
            "allows": .array((call["allows"]?.array ?? []).prefix(4).map { text($0) }), "config": text(call["config"]),
            "instance": text(call["instance"]), "order": order ?? .null,
        ])
        return report.documentBytes.count <= bytesMax ? report.allMembers : nil
    }
}
