// Which stored lines a name stands for. Pure.

import PikoBase
import PikoDocuments
import PikoFeatureSeam
import PikoMemory
import PikoText

/// A line matches if one of these lists has its subject, its owner or its visitor. The asked node makes them for all nodes.
struct SubjectTerms: Document, Sendable {
    var subjects: [String] = []
    /// Subjects of events only. An endpoint may have the same name, and its visits are not meant.
    var eventSubjects: [String] = []
    var prefixes: [String] = []
    var owners: [String] = []
    /// With their kind. Email addresses match in any case.
    var visitors: [String] = []

    private static let kinds = ["user ", "refused ", "login ", "token "]

    init() {}

    init(tenant: String) {
        eventSubjects = [tenant, AuditEntry.everyTenant]
        prefixes = [tenant + "/"]
        owners = [tenant + "/"]
    }

    init(user: String, email: String) {
        subjects = [user]
        owners = [user]
        visitors = Self.kinds.map { $0 + user }
        if !email.isEmpty { visitors.append("login " + email) }
    }

    init(device: String) {
        subjects = [device]
        prefixes = [device + "-"]
    }

    /// For a name without a record. It may be that of a former tenant, user or device.
    init(text: String) {
        subjects = [text]
        prefixes = [text + "/"] + (DeviceAlias.hasDeviceID(text) ? [text + "-"] : [])
        owners = [text, text + "/"]
        // A tenant chooses its holders' names, so none may pass for a tenant or for a visitor of another kind.
        if Self.kinds.contains(where: text.hasPrefix) {
            visitors = [text]
        } else if !text.hasSuffix("/") {
            visitors = Self.kinds.map { $0 + text }
        }
    }

    mutating func map(_ fields: inout Fields) {
        fields.map("subjects", &subjects)
        fields.map("event_subjects", &eventSubjects)
        fields.map("prefixes", &prefixes)
        fields.map("owners", &owners)
        fields.map("visitors", &visitors)
    }
}

/// Compares bytes, because a search may read the whole store.
struct SubjectFilter: Sendable {
    private let matchesAll: Bool
    private let subjects: [[UInt8]]
    private let eventSubjects: [[UInt8]]
    private let prefixes: [[UInt8]]
    private let owners: [[UInt8]]
    private let visitors: [[UInt8]]
    /// In lower case.
    private let addresses: [[UInt8]]

    init(_ question: EventQuestion) {
        func stored(_ texts: [String]) -> [[UInt8]] { texts.map { Array(VisibleText.escaping($0).utf8) } }
        let terms = question.terms ?? SubjectTerms(text: question.realName ?? question.subject)
        matchesAll = question.subject.isEmpty
        subjects = stored(terms.subjects)
        eventSubjects = stored(terms.eventSubjects)
        prefixes = stored(terms.prefixes)
        owners = stored(terms.owners)
        visitors = stored(terms.visitors.filter { !$0.contains("@") })
        addresses = stored(terms.visitors.filter { $0.contains("@") }).map { ASCII.lowercased($0) }
    }

    func matches(share: Range<Int>, subject: Range<Int>, in lines: EventLines) -> Bool {
        if matchesAll { return true }
        func isListed(_ field: Range<Int>, in texts: [[UInt8]]) -> Bool { texts.contains { lines.has($0, at: field) } }
        if isListed(subject, in: subjects) || prefixes.contains(where: { lines.bytes[subject].starts(with: $0) }) { return true }
        let ownerEnd = firstIndex(of: UInt8(ascii: " "), in: lines.bytes.span, range: share)
        if isListed(share.lowerBound..<ownerEnd, in: owners) { return true }
        guard ownerEnd < share.upperBound else { return isListed(subject, in: eventSubjects) }
        let visitor = (ownerEnd + 1)..<share.upperBound
        if isListed(visitor, in: visitors) { return true }
        return addresses.contains { $0.count == visitor.count && $0 == ASCII.lowercased(lines.bytes[visitor]) }
    }
}
