// The note in the runtime folder that says that a stored program has been started. It outlasts a crash, but not a boot or a stop.

internal import PikoJSON

/// Programs of different versions read it, so unknown members are ignored.
struct UpdateMarker: Equatable {
    /// How often the installed program has made way for a stored one.
    var handovers = 0
    /// The order that is on trial. It has failed if any other program than `digest` finds it here.
    var order: String?
    var digest: String?
    /// Why it has failed, if the program on trial could tell.
    var failure: String?

    var bytes: [UInt8] {
        let texts = [("order", order), ("digest", digest), ("failure", failure)]
        let members = texts.compactMap { name, text in text.map { JSONMember(name, .string($0)) } }
        return JSONValue.object([JSONMember("handovers", .count(handovers))] + members).documentBytes
    }
}

extension UpdateMarker {
    /// A damaged marker is still a marker.
    init(bytes: [UInt8]) {
        let json = JSONValue(document: bytes) ?? .null
        self.init(
            handovers: Int(json.number("handovers")), order: json["order"]?.string, digest: json["digest"]?.string,
            failure: json["failure"]?.string)
    }
}
