// What an agent says about itself. Agents are strangers, so only known members of a bounded size get into the inventory.

import PikoConfig
import PikoFleet
import PikoJSON
import PikoTelemetry

/// Checks reports.
enum DeviceReport {
    /// The known members of a report. Only enrolled devices take orders.
    static func members(of call: JSONValue, isEnrolled: Bool) -> [JSONMember] {
        /// Control characters would take six bytes each in JSON.
        func text(_ value: JSONValue?, _ bytesMax: Int = 64, keepsLines: Bool = false) -> JSONValue {
            let bytes = (value?.string ?? "").utf8.prefix(bytesMax).map { $0 >= 0x20 || keepsLines && $0 == 0x0A ? $0 : UInt8(ascii: "?") }
            return .string(String(decoding: bytes, as: UTF8.self))
        }
        let labels = (call["labels"]?.allMembers ?? []).prefix(DeviceConfig.labelsMax).filter { label in
            !label.name.contains("=") && DeviceConfig.labelProblem("\(label.name)=\(label.value.string ?? "")") == nil
        }
        let common = JSONValue(fields: [
            "host": text(call["host"]), "labels": .object(labels.map { JSONMember($0.name, text($0.value, DeviceConfig.labelBytesMax)) }),
        ])
        guard isEnrolled else { return common.allMembers }
        let order = call["order"].map { order in
            let detail = text(order["detail"], 4_096, keepsLines: true)
            let refused: JSONValue? = order["refused"] == .bool(true) ? .bool(true) : nil
            return JSONValue(fields: ["id": text(order["id"]), "state": text(order["state"]), "detail": detail, "refused": refused])
        }
        let own = JSONValue(fields: [
            "allows": .array((call["allows"]?.array ?? []).prefix(4).map { text($0) }), "config": text(call["config"]),
            "instance": text(call["instance"]), "order": order ?? .null,
            "unsaved": call["unsaved"] == .bool(true) ? .bool(true) : nil,
            "update": call["update"].map { UpdateReport(json: $0).json },
        ])
        return common.allMembers + own.allMembers
    }
}
