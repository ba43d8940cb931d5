// Which stored lines a name stands for. Pure.

import PikoBase
import PikoDocuments
import PikoMemory

/// Compares bytes, because a search may read the whole store.
struct SubjectFilter: Sendable {
    private let name: [UInt8]
    private let tenant: [UInt8]
    /// The real name, if `name` has an alias in it.
    private let realName: [UInt8]?
    /// The start of a device's other endpoints.
    private let devicePrefix: [UInt8]?

    /// A tenant chooses its holders' names, so none may pass for a tenant or for a visitor of another kind.
    private let findsBareVisitor: Bool

    private static let space = UInt8(ascii: " ")

    init(_ question: EventQuestion) {
        name = Array(VisibleText.escaping(question.subject).utf8)
        tenant = name + [UInt8(ascii: "/")]
        findsBareVisitor = !question.subject.hasSuffix("/") && !["user ", "login ", "token "].contains(where: question.subject.hasPrefix)
        realName = question.realName.map { Array($0.utf8) }
        let device = question.realName ?? question.subject
        devicePrefix = DeviceAlias.hasDeviceID(device) ? Array("\(device)-".utf8) : nil
    }

    /// A name finds a subject, an owner, a device's endpoints, or a visitor with or without its kind.
    func matches(share: Range<Int>, subject: Range<Int>, in lines: EventLines) -> Bool {
        if name.isEmpty || lines.has(name, at: subject) { return true }
        if let realName, lines.has(realName, at: subject) { return true }
        // A change is stored without an owner.
        if lines.bytes[subject].starts(with: tenant) { return true }
        if let devicePrefix, lines.bytes[subject].starts(with: devicePrefix) { return true }
        let (owner, visitor) = Self.splitWord(share, in: lines)
        if lines.has(name, at: owner) || lines.has(tenant, at: owner) || lines.has(name, at: visitor) { return true }
        return findsBareVisitor && lines.has(name, at: Self.splitWord(visitor, in: lines).rest)
    }

    private static func splitWord(_ field: Range<Int>, in lines: EventLines) -> (word: Range<Int>, rest: Range<Int>) {
        let end = firstIndex(of: space, in: lines.bytes.span, range: field)
        return (field.lowerBound..<end, min(end + 1, field.upperBound)..<field.upperBound)
    }
}
