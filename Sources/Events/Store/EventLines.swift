// The stored form of events. Pure.
//
// A line has an ID, a share, a subject, the event as JSON, and a checksum, with tabs between them. A search reads only the first three.

import PikoBase
import PikoDocuments
import PikoJSON
import PikoMemory
import PikoText

/// Lines that end with a tab and the FNV hash of what comes before it.
enum CheckedLine {
    static let tab: UInt8 = 0x09
    static let newline: UInt8 = 0x0A

    static func seal(_ body: [UInt8]) -> [UInt8] { body + Array("\t\(String(FNV.hash64(body.span), radix: 16))\n".utf8) }

    /// Each range leaves out its newline.
    static func ranges(in bytes: [UInt8]) -> [Range<Int>] {
        var ranges: [Range<Int>] = []
        var start = 0
        while start < bytes.count {
            let end = firstIndex(of: newline, in: bytes.span, range: start..<bytes.count)
            ranges.append(start..<end)
            start = end + 1
        }
        return ranges
    }

    /// The part before the checksum. Nil if the line is damaged or unfinished.
    static func body(of line: Range<Int>, in bytes: [UInt8]) -> Range<Int>? {
        guard line.upperBound < bytes.count, let end = bytes[line].lastIndex(of: tab) else { return nil }
        var stated: UInt64 = 0
        for index in (end + 1)..<line.upperBound { stated = stated << 4 | UInt64(Hex.value(bytes[index]) ?? 0) }
        let body = line.lowerBound..<end
        return FNV.hash64(bytes.span.extracting(body)) == stated ? body : nil
    }
}

/// The contents of one file, or the events in memory.
struct EventLines: Sendable {
    struct Line {
        let whole: Range<Int>
        let id: Range<Int>
        let share: Range<Int>
        let subject: Range<Int>
    }

    var bytes: [UInt8] = []

    /// Holds the detail of a change that is not in the audit log's share. A node that hides only that share ignores this member.
    private static let adminDetail = "admin_detail"

    static func line(_ event: EventDocument, share: String) -> [UInt8] {
        var json = event.json
        if event.kind == .changed, share != EventShare.audit {
            json = json.updating([JSONMember("detail", .string(event.cause)), JSONMember(adminDetail, .string(event.detail))])
        }
        let head = "\(event.id)\t\(VisibleText.escaping(share))\t\(VisibleText.escaping(event.subject))\t"
        return CheckedLine.seal(Array(head.utf8) + json.documentBytes)
    }

    var lines: [Line] {
        CheckedLine.ranges(in: bytes).map { whole in
            let id = field(from: whole.lowerBound, of: whole)
            let share = field(from: id.upperBound + 1, of: whole)
            return Line(whole: whole, id: id, share: share, subject: field(from: share.upperBound + 1, of: whole))
        }
    }

    private func field(from start: Int, of line: Range<Int>) -> Range<Int> {
        let start = min(start, line.upperBound)
        return start..<firstIndex(of: CheckedLine.tab, in: bytes.span, range: start..<line.upperBound)
    }

    func text(_ field: Range<Int>) -> String { String(decoding: bytes[field], as: UTF8.self) }

    /// The time in the line's ID.
    func milliseconds(_ line: Line) -> UInt64? { UInt64(text(line.id.prefix(12)), radix: 16) }

    func has(_ text: [UInt8], at field: Range<Int>) -> Bool { field.count == text.count && bytes[field].elementsEqual(text) }

    func isWhole(_ line: Line) -> Bool { CheckedLine.body(of: line.whole, in: bytes) != nil }

    func json(_ line: Line) -> JSONValue? {
        isWhole(line) ? JSONValue(document: Array(bytes[field(from: line.subject.upperBound + 1, of: line.whole)])) : nil
    }

    func event(_ line: Line) -> EventDocument? {
        guard let json = json(line) else { return nil }
        var event = EventDocument(json)
        if let detail = json[Self.adminDetail]?.string { event.detail = detail }
        return event
    }

    /// The line with its newline.
    func stored(_ line: Line) -> ArraySlice<UInt8> { bytes[line.whole.lowerBound..<min(line.whole.upperBound + 1, bytes.count)] }

    func filter(_ isKept: (Line) -> Bool) -> EventLines {
        var kept = EventLines()
        kept.bytes.reserveCapacity(bytes.count)
        for line in lines where isKept(line) { kept.bytes += stored(line) }
        return kept
    }

    func addSizes(to sizes: inout [String: Int]) {
        for line in lines { sizes[text(line.share), default: 0] += line.whole.count + 1 }
    }

    func dropping(_ cuts: inout EventCuts) -> EventLines { filter { !cuts.drops(lineOf: text($0.share), bytes: $0.whole.count + 1) } }

    /// Above the limit, the largest shares lose lines until a quarter is free. Returns the number of dropped bytes.
    @discardableResult
    mutating func trim(to bytesMax: Int) -> Int {
        let size = bytes.count
        guard size > bytesMax else { return 0 }
        var sizes: [String: Int] = [:]
        addSizes(to: &sizes)
        var cuts = EventCuts(sizes: sizes, room: bytesMax / 4 * 3)
        self = dropping(&cuts)
        return size - bytes.count
    }
}
