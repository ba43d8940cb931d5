// What the `piko fleet` commands are told.

import PikoConfig
import PikoDocuments

/// The enrolment token that `piko fleet key` makes.
struct EnrolmentConfig: Configuration {
    var keyFile = ""
    var controlSocket = ""
    var prefix = "device"
    var tenant = ""
    var id = ""
    /// Zero: never.
    var expires = Duration.zero

    init() {}

    static let schema = Schema<EnrolmentConfig>([
        Setting("key_file", \.keyFile, placeholder: "FILE", "Sign with this copy of fleet.key_file, instead of asking the server."),
        Setting("server.control_socket", \.controlSocket, placeholder: "PATH", "The socket of the server on this machine."),
        Setting("prefix", \.prefix, check: wordProblem, "The start of each device's name."),
        Setting("tenant_id", \.tenant, check: { $0.isEmpty ? nil : TenantRule.id($0) }, "The tenant that owns the devices."),
        Setting("jti", \.id, check: { $0.isEmpty ? nil : wordProblem($0) }, "An ID to revoke the token by. Random by default."),
        Setting("expires", \.expires, check: Rule.notNegative, "How long new devices can enrol with the token. 0 means forever."),
    ])

    @Sendable private static func wordProblem(_ text: String) -> String? {
        TokenRequest.isPrefix(text) ? nil : TokenRequest.prefixRule
    }

    func validate() throws(ConfigError) {}
}

/// Which server the other commands ask, and about which devices.
struct FleetToolConfig: Configuration {
    var status = StatusConfig()
    var tenant = ""
    var isWithoutTenant = false
    var labels: [String] = []
    var devices: [String] = []
    var state = ""
    var expiresWithin = Duration.zero
    var isForAll = false
    var steps: [String] = []
    var trial = Duration.seconds(30)
    var waits = false
    var reverts = false
    var signature = ""
    var keys = ""

    init() { status.output = .table }

    static let common: [Setting<FleetToolConfig>] =
        Setting.group("", \.status, StatusConfig.ofStatus.filter { $0.path != "watch" }) + [
            Setting("tenant_id", \.tenant, "Only the devices of this tenant."),
            Setting("without_tenant", \.isWithoutTenant, "Only your own devices, which belong to no tenant."),
        ]

    static let selecting: [Setting<FleetToolConfig>] = [
        Setting("label", list: \.labels, placeholder: "NAME=VALUE", check: DeviceConfig.labelProblem, "Only devices with this label.")
            .restriction,
        Setting("device", list: \.devices, placeholder: "NAME", isGuard: true, "Only the device with this name or alias."),
    ]

    static let listing: [Setting<FleetToolConfig>] = [
        Setting(
            "status", \.state, placeholder: "online|offline|duplicate|revoked",
            check: {
                ["", "online", "offline", "duplicate", "revoked"].contains($0) ? nil : "is not online, offline, duplicate or revoked"
            },
            "Only devices with this status. duplicate means that two running devices have one identity."),
        Setting("expires_within", \.expiresWithin, check: Rule.notNegative, "Only agents that need a new token from you within this time."),
    ]

    static let applying: [Setting<FleetToolConfig>] = [
        Setting("all", \.isForAll, "Select all devices."),
        Setting(
            "steps", list: \.steps, placeholder: "N|N%",
            check: { size(ofStep: $0, total: 1) == nil ? "is not a count or a percentage" : nil },
            "How many devices have the change after each step. Defaults to 5%,100%."),
        Setting(
            "trial", \.trial, check: { $0 >= .seconds(1) && $0 <= .seconds(600) ? nil : "must be between 1s and 10m" },
            "How long a device tries the change before it keeps it or goes back."),
        Setting("wait", \.waits, "Keep running until offline devices have returned and taken the change."),
    ]

    static let updating: [Setting<FleetToolConfig>] = [
        Setting("revert", \.reverts, "Return to the installed program. It takes no FILE."),
        Setting("signature", \.signature, placeholder: "FILE", "The text's signature. Defaults to FILE.sig."),
        Setting("keys", \.keys, placeholder: "FILE", "Check the signature first, with this copy of the devices' update-keys.pem."),
    ]

    static let schema = Schema<FleetToolConfig>(common + selecting + listing + applying + updating)

    /// How many of `total` devices a step covers. Nil if the text is no step.
    static func size(ofStep text: String, total: Int) -> Int? {
        guard text.hasSuffix("%") else { return Int(text).flatMap { $0 > 0 ? min($0, total) : nil } }
        return Int(text.dropLast()).flatMap { (1...100).contains($0) ? (total * $0 + 99) / 100 : nil }
    }

    func validate() throws(ConfigError) {
        try status.validate()
        if isWithoutTenant, !tenant.isEmpty { throw ConfigError("without_tenant: can't be combined with tenant_id") }
    }
}
