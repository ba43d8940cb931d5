// What tells one visit from another, and its stored lines. Pure.

import PikoBase
import PikoControl
import PikoDocuments
import PikoHelperJobs
import PikoJSON
import PikoMemory
import PikoServerSettings
import PikoTelemetry
import PikoText

/// A share, an endpoint and an address, with tabs between them. A node may hold very many, so each is one allocation.
struct VisitKey: Hashable, Sendable {
    let bytes: [UInt8]

    static let merged = "*"

    init(bytes: [UInt8]) { self.bytes = bytes }

    /// The owner comes from the endpoint's name alone, so revoking a user does not split the visits to her endpoints.
    init(_ report: VisitReport) {
        let owner = OwnerName.firstWord(of: report.endpoint) ?? NameSearch.tenant(report.endpoint) + "/"
        let isRefused = report.visitor.hasPrefix(VisitReport.refusedPrefix)
        let word = isRefused ? Self.merged : owner.parts(between: " ").first ?? Self.merged
        self.init(share: "\(word) \(report.visitor)", endpoint: report.endpoint, address: report.address)
    }

    private init(share: String, endpoint: String, address: String) { bytes = Array("\(share)\t\(endpoint)\t\(address)".utf8) }

    var fields: (share: Range<Int>, endpoint: Range<Int>, address: Range<Int>) {
        let shareEnd = firstIndex(of: CheckedLine.tab, in: bytes.span, range: bytes.indices)
        let start = min(shareEnd + 1, bytes.count)
        let end = firstIndex(of: CheckedLine.tab, in: bytes.span, range: start..<bytes.count)
        return (0..<shareEnd, start..<end, min(end + 1, bytes.count)..<bytes.count)
    }

    var share: String { text(fields.share) }

    var isRefused: Bool { bytes.starts(with: EventShare.refusal) }

    private func text(_ range: Range<Int>) -> String { String(decoding: bytes[range], as: UTF8.self) }

    /// Stands for the visitor's further visits to this tenant, or to all endpoints without one.
    /// `withOthers`: also for those of the other visitors in its group.
    func merging(withOthers: Bool) -> VisitKey {
        let parts = EventShare.parts(of: share)
        let tenant = parts.owner.hasSuffix("/") ? parts.owner : nil
        let name = withOthers && !parts.isUser && !parts.isHolderless ? Self.merged : parts.person
        let share = "\(tenant ?? Self.merged) \(parts.kind) \(name)"
        return VisitKey(share: share, endpoint: (tenant ?? "") + Self.merged, address: Self.merged)
    }

    /// The same visit, kind and time always give the same ID, so a line that is written again after a crash counts once.
    func id(_ kind: VisitDocument.Kind, at time: UnixTime, node: String) -> String {
        let number = (FNV.hash64(bytes.span) ^ FNV.hash64(node.utf8)) << 1
        return EventDocument(at: time, number: kind == .connected ? number : number | 1).id
    }

    func line(_ kind: VisitDocument.Kind, at time: UnixTime, seconds: UInt64? = nil, node: String, firstNode: String) -> [UInt8] {
        let fields = fields
        var rest = [JSONMember("event", .string(kind.rawValue)), JSONMember("address", .string(text(fields.address)))]
        rest.append(JSONMember("node", .string(node)))
        if let seconds { rest.append(JSONMember("seconds", JSONValue(unsigned: seconds))) }
        var body = Array(id(kind, at: time, node: firstNode).utf8)
        body.append(CheckedLine.tab)
        body += bytes[..<fields.endpoint.upperBound]
        body.append(CheckedLine.tab)
        return CheckedLine.seal(body + JSONValue.object(rest).documentBytes)
    }
}

extension EventLines {
    /// `showsLength`: whether the line of an open visit has its length as `seconds` and in its detail too.
    func visit(_ line: Line, showsLength: Bool = true) -> VisitDocument? {
        guard let json = json(line), let milliseconds = milliseconds(line) else { return nil }
        let share = EventShare.parts(of: text(line.share))
        // An export reads every line, and the document's own reader is much slower.
        var visit = VisitDocument()
        visit.kind = VisitDocument.Kind(rawValue: json.text("event")) ?? .connected
        visit.address = json.text("address")
        visit.node = json.text("node")
        visit.seconds = json["seconds"]?.integer.map { UInt64(clamping: $0) }
        visit.id = text(line.id)
        visit.time = DateTime(unixSeconds: milliseconds / 1_000)
        visit.subject = text(line.subject)
        visit.visitor = "\(share.kind) \(share.name)"
        visit.detail = "\(visit.visitor) from \(visit.address)"
        if visit.kind == .connected {
            visit.openSeconds = visit.seconds
            if !showsLength { visit.seconds = nil }
        }
        if let seconds = visit.seconds { visit.detail += (visit.kind == .connected ? ", for " : ", after ") + Diagnosis.span(seconds) }
        return visit
    }
}
