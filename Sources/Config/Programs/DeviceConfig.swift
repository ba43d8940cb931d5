// The agent's settings as a device of a fleet: enrolment, labels, and what the server may change.

import PikoText

/// What makes an agent a device.
public struct DeviceConfig: Equatable, Sendable {
    public var enrolmentTokenFile = ""
    public var stateFolder = ""
    /// Each is NAME=VALUE.
    public var labels: [String] = []
    /// "listeners" and "diagnose".
    public var allowed: [String] = []
    public var allowedAddresses: [String] = []

    /// Stands for the device's name at the start of an endpoint's name.
    public static let placeholder = "{device}"
    public static let labelsMax = 16
    public static let labelBytesMax = 192

    public init() {}

    public var enrols: Bool { !enrolmentTokenFile.isEmpty }

    static let settings: [Setting<DeviceConfig>] = [
        Setting(
            "enrol.token_file", \.enrolmentTokenFile, placeholder: "FILE", isGuard: true,
            """
            A file with an enrolment token from piko fleet key (docs/edge.md). The agent then gets and renews its own tokens, and ignores \
            connect.token. {device} at the start of an endpoint's name stands for the device's name.
            """),
        Setting(
            "state_dir", \.stateFolder, placeholder: "DIR",
            "The folder for the device's key, its grant and listeners from the server. Defaults to systemd's $STATE_DIRECTORY."),
        Setting(
            "label", list: \.labels, placeholder: "NAME=VALUE", check: labelProblem,
            "A label that helps to find this agent in piko fleet list. Labels grant nothing."),
        Setting(
            "control.allow", list: \.allowed, placeholder: "listeners|diagnose",
            check: { ["listeners", "diagnose"].contains($0) ? nil : "is neither listeners nor diagnose" },
            "What the server may ask of an enrolled device: listeners permits piko fleet apply, diagnose permits piko fleet diagnose."),
        Setting(
            "control.allow_addrs", list: \.allowedAddresses, placeholder: "ADDR:PORTS", check: AllowedAddresses.problem,
            "The addresses that listeners from the server may connect to, for example 127.0.0.1:3000-3099 or 10.0.0.0/24:80."),
    ]

    @Sendable public static func labelProblem(_ text: String) -> String? {
        let name = text.utf8.prefix { $0 != UInt8(ascii: "=") }
        guard !name.isEmpty, name.count < text.utf8.count, name.allSatisfy(AddressText.isSegmentByte) else {
            return "is not NAME=VALUE with a name of letters, digits and - . _ ~"
        }
        return text.utf8.count > labelBytesMax ? "is longer than \(labelBytesMax) bytes" : nil
    }

    /// Splits a label that has passed the check.
    public static func parts(ofLabel text: String) -> (name: String, value: String) {
        let name = text.utf8.prefix { $0 != UInt8(ascii: "=") }
        return (String(decoding: name, as: UTF8.self), String(decoding: text.utf8.dropFirst(name.count + 1), as: UTF8.self))
    }

    /// The rule for a listener's endpoint, which may use the placeholder.
    @Sendable static func endpointProblem(_ name: String) -> String? {
        guard name.contains(placeholder) else { return Rule.endpoint(name) }
        guard name == placeholder || name.hasPrefix(placeholder + "-") else { return "must be {device} or start with {device}-" }
        // As long as the longest name of a device.
        return Rule.endpoint(String(repeating: "x", count: 45) + name.dropFirst(placeholder.count))
    }

    func validate(_ listeners: [ListenerConfig]) throws(ConfigError) {
        if labels.count > Self.labelsMax { throw ConfigError("label: has more than \(Self.labelsMax) labels") }
        let names = labels.map { Self.parts(ofLabel: $0).name }
        if Set(names).count < names.count { throw ConfigError("label: two labels have the same name; remove one") }
        if enrols, stateFolder.isEmpty { throw ConfigError("enrol.token_file: needs state_dir, which keeps the device's key") }
        if !enrols, !allowed.isEmpty { throw ConfigError("control.allow: applies only to enrolled devices; set enrol.token_file") }
        if allowed.contains("listeners"), allowedAddresses.isEmpty {
            throw ConfigError("control.allow: listeners needs control.allow_addrs, the addresses that they may connect to")
        }
        if !enrols, let index = listeners.firstIndex(where: { $0.endpointID.hasPrefix(Self.placeholder) }) {
            throw ConfigError("listeners.\(index).endpoint_id: {device} needs enrol.token_file")
        }
    }
}
