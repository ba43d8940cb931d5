// How a node, and a program after its trial run, say which release they are. Pure.

internal import PikoBase
internal import PikoFeatureSeam
internal import PikoGossip
internal import PikoJSON
internal import PikoText

extension ReleaseNumber {
    /// This program's version in gossip. A note would not do, because notes outlast a rollback.
    static let announcedVersion = "\(BuildInfo.version)+r\(own.value)"

    /// A node's version is empty for a moment after it appears. It counts as current until then.
    init(announced version: String) {
        let marks = version.split(separator: "+").dropFirst()
        let numbers = marks.compactMap { $0.first == "r" ? Int($0.dropFirst()) : nil }
        if let number = numbers.first {
            self.init(number)
        } else {
            self = version.isEmpty ? .own : .oldest
        }
    }
}

/// A node, as gossip or its record describes it.
protocol VersionedNode {
    var id: String { get }
    var version: String { get }
}

extension VersionedNode {
    var release: ReleaseNumber { ReleaseNumber(announced: version) }
    var isTooOld: Bool { release < .previous }

    /// For a node that is too old.
    var upgradeAdvice: String {
        let name = VisibleText.escaping(id)
        let number = VisibleText.escaping(String(version.prefix { $0 != "+" }))
        return "node \(name) is older than \(BuildInfo.previousVersion); upgrade it to that version, or stop it (it runs \(number))"
    }
}

extension GossipNode: VersionedNode {}
extension MemberRecord: VersionedNode {}

/// What a program says about itself after its trial run for an upgrade or a rollback.
struct TrialReport {
    let json: JSONValue

    static var own: JSONValue {
        let release = JSONMember("release", .integer(Int64(ReleaseNumber.own.value)))
        return .object([JSONMember("ok", .bool(true)), release, JSONMember("version", .string(BuildInfo.version))])
    }

    var release: ReleaseNumber {
        guard let number = json["release"]?.integer else { return .oldest }
        return ReleaseNumber(Int(clamping: number))
    }
}
