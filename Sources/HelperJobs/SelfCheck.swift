// The messages by which `piko server check` and `diagnose` ask a running server to run them. Only a child of that server has its flags,
// environment, user, limits and view of the files.

package import PikoJSON

/// The request on the control socket. The supervisor passes it on to its child in the environment.
package struct SelfCheck: Sendable {
    package enum Kind: String, Sendable {
        case check, diagnose
    }

    /// What the command would have printed, and its exit status. The child writes it to descriptor 3.
    package struct Outcome {
        package var output: String
        package var complaint: String
        package var status: Int32

        package init(output: String = "", complaint: String = "", status: Int32 = 0) {
            (self.output, self.complaint, self.status) = (output, complaint, status)
        }

        package init?(_ json: JSONValue) {
            guard let output = json["output"]?.string, let status = json["status"]?.integer else { return nil }
            self.init(output: output, complaint: json.text("complaint"), status: Int32(clamping: status))
        }

        package var json: JSONValue {
            JSONValue(fields: ["output": .string(output), "complaint": .string(complaint), "status": .integer(Int64(status))])
        }
    }

    package static let command = "self-check"
    package static let variable = "PIKO_SELF_CHECK"
    package static let timeMax = Duration.seconds(60)
    package static let outcomeBytesMax = 16 << 20

    package let kind: Kind
    package var isJSON = false
    /// The real path of the file that the user has named, if any. A server that reads another file declines.
    package var configPath: String?
    /// What the caller knows about the machine, because a hardened unit hides it: files of /proc, and the state of the clock.
    package var kernelFiles: [String: String] = [:]
    package var isClockSynchronised: Bool?

    package init(_ kind: Kind) { self.kind = kind }

    package init?(_ json: JSONValue) {
        guard let kind = Kind(rawValue: json.text("kind")) else { return nil }
        self.init(kind)
        (isJSON, configPath) = (json["json"] == .bool(true), json["config_path"]?.string)
        isClockSynchronised = json["clock"].map { $0 == .bool(true) }
        for file in json["kernel"]?.allMembers ?? [] { kernelFiles[file.name] = file.value.string }
    }

    package var json: JSONValue {
        JSONValue(fields: [
            "kind": .string(kind.rawValue), "json": .bool(isJSON), "config_path": configPath.map(JSONValue.string),
            "clock": isClockSynchronised.map(JSONValue.bool), "kernel": .object(kernelFiles.map { JSONMember($0, .string($1)) }),
        ])
    }
}
