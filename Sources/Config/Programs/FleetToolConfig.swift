// What the `piko fleet` commands are told.

/// The enrolment token that `piko fleet key` makes.
public struct EnrolmentConfig: Configuration {
    public var keyFile = ""
    public var prefix = "device"
    public var tenant = ""
    public var id = ""
    /// Zero: never.
    public var expires = Duration.zero

    public init() {}

    public static let schema = Schema<EnrolmentConfig>([
        Setting("key_file", \.keyFile, placeholder: "FILE", "The server's fleet.key_file."),
        Setting("prefix", \.prefix, check: wordProblem, "The start of each device's name."),
        Setting("tenant_id", \.tenant, check: { $0.isEmpty ? nil : TenantRule.id($0) }, "The tenant that owns the devices."),
        Setting("jti", \.id, check: { $0.isEmpty ? nil : wordProblem($0) }, "An ID to revoke the token by. Random by default."),
        Setting("expires", \.expires, check: Rule.notNegative, "How long new devices can enrol with the token. 0 means forever."),
    ])

    @Sendable private static func wordProblem(_ text: String) -> String? {
        let isPlain = text.utf8.allSatisfy { (48...57).contains($0) || (97...122).contains($0) || $0 == UInt8(ascii: "-") }
        return isPlain && (1...24).contains(text.utf8.count) && !text.hasPrefix("-") ? nil : "must be 1 to 24 of a-z, 0-9 and inner hyphens"
    }

    public func validate() throws(ConfigError) {}
}

/// Which server the other commands ask, and about which devices.
public struct FleetToolConfig: Configuration {
    public var status = StatusConfig()
    public var controlSocket = ""
    public var tenant = ""
    public var labels: [String] = []
    public var devices: [String] = []
    public var state = ""
    public var expiresWithin = Duration.zero
    public var isForAll = false
    public var steps: [String] = []
    public var trial = Duration.seconds(30)
    public var waits = false

    public init() { status.output = .table }

    static let common: [Setting<FleetToolConfig>] =
        Setting.group("", \.status, StatusConfig.common.filter { $0.path != "watch" }) + [
            Setting(
                "server.control_socket", \.controlSocket, placeholder: "PATH",
                "Use this control socket instead of the admin port. It needs no token, but reaches only the devices at that node."),
            Setting("tenant_id", \.tenant, "Only the devices of this tenant."),
        ]

    static let selecting: [Setting<FleetToolConfig>] = [
        Setting("label", list: \.labels, placeholder: "NAME=VALUE", check: DeviceConfig.labelProblem, "Only devices with this label.")
            .restriction,
        Setting("device", list: \.devices, placeholder: "NAME", isGuard: true, "Only this device."),
    ]

    static let listing: [Setting<FleetToolConfig>] = [
        Setting(
            "status", \.state, placeholder: "online|offline|duplicate",
            check: { ["", "online", "offline", "duplicate"].contains($0) ? nil : "is not online, offline or duplicate" },
            "Only devices with this status. duplicate means that two running devices have one identity."),
        Setting("expires_within", \.expiresWithin, check: Rule.notNegative, "Only agents that need a new token from you within this time."),
    ]

    static let applying: [Setting<FleetToolConfig>] = [
        Setting("all", \.isForAll, "Select all devices."),
        Setting(
            "steps", list: \.steps, placeholder: "N|N%",
            check: { size(ofStep: $0, total: 1) == nil ? "is not a count or a percentage" : nil },
            "How many devices have the file after each step. Defaults to 5%,100%."),
        Setting(
            "trial", \.trial, check: { $0 >= .seconds(1) && $0 <= .seconds(600) ? nil : "must be between 1s and 10m" },
            "How long a device waits for the listeners to work before it goes back."),
        Setting("wait", \.waits, "Keep running until offline devices have returned and taken the file."),
    ]

    public static let schema = Schema<FleetToolConfig>(common + selecting + listing + applying)

    /// How many of `total` devices a step covers. Nil if the text is no step.
    public static func size(ofStep text: String, total: Int) -> Int? {
        guard text.hasSuffix("%") else { return Int(text).flatMap { $0 > 0 ? min($0, total) : nil } }
        return Int(text.dropLast()).flatMap { (1...100).contains($0) ? (total * $0 + 99) / 100 : nil }
    }

    public func validate() throws(ConfigError) { try status.validate() }
}
