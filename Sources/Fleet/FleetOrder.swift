// An admin's order for devices. The same JSON object goes from `piko fleet` through a node to each device.

public import PikoJSON
import PikoText

/// What to do, and to which devices.
public struct FleetOrder: Equatable, Sendable {
    public enum Action: Equatable, Sendable {
        /// Serve the listeners in the file, and keep them if they work within the trial.
        case apply(file: String, digest: String, trialSeconds: Int64)
        case diagnose
        /// Run the signed program, and keep it if it is still connected after the trial.
        case update(SignedUpdate, trialSeconds: Int64)
        /// Return to the installed program.
        case revert
        /// Remove offline devices from the inventory. No device gets this order.
        case forget

        public var name: String {
            switch self {
            case .apply: "apply"
            case .diagnose: "diagnose"
            case .update: "update"
            case .revert: "revert"
            case .forget: "forget"
            }
        }
    }

    public var action: Action
    /// A device reports its result under this ID, and ignores an order without one.
    public var id: String?
    /// The first node sets it from the admin's key.
    public var author: String?
    /// Each is TENANT/NAME or NAME. Empty on the way to a device, which must not learn of the others.
    public var devices: [String] = []

    public init(_ action: Action) { self.action = action }

    /// Returns nil if the action is unknown.
    public init?(json: JSONValue) {
        switch json.text("action") {
        case "apply": action = .apply(file: json.text("file"), digest: json.text("config"), trialSeconds: json["trial"]?.integer ?? 30)
        case "diagnose": action = .diagnose
        case "update":
            let update = SignedUpdate(text: json.text("text"), signature: Hex.decode(json.text("signature").utf8) ?? [])
            action = .update(update, trialSeconds: json["trial"]?.integer ?? 30)
        case "revert": action = .revert
        case "forget": action = .forget
        default: return nil
        }
        (id, author, devices) = (json["id"]?.string, json["author"]?.string, json["devices"]?.allStrings ?? [])
    }

    public var json: JSONValue {
        var members = [JSONMember("action", .string(action.name))]
        if case .apply(let file, let digest, let trial) = action {
            members += [JSONMember("config", .string(digest)), JSONMember("file", .string(file)), JSONMember("trial", .integer(trial))]
        }
        if case .update(let update, let trial) = action {
            members += [JSONMember("text", .string(update.text)), JSONMember("signature", .string(Hex.encode(update.signature)))]
            members.append(JSONMember("trial", .integer(trial)))
        }
        if let id { members.append(JSONMember("id", .string(id))) }
        if !devices.isEmpty { members.append(JSONMember("devices", JSONValue(strings: devices))) }
        if let author { members.append(JSONMember("author", .string(author))) }
        return .object(members)
    }
}
