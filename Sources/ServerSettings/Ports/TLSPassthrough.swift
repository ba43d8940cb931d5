// Whose TLS the proxy port passes through. It can't ask those visitors for a token, so a default must not open a private tenant.

import PikoConfig

/// The effect of `proxy.tls.passthrough` and of its default.
public enum TLSPassthrough: Sendable {
    case off
    /// The default of a public server that has tenants from files or settings.
    case exceptFileTenants
    case on

    public var isEnabled: Bool { self != .off }

    /// The key's value. It is false for `exceptFileTenants`, because a file or a program that reads true would open those tenants.
    var isOn: Bool {
        get { self == .on }
        set { self = newValue ? .on : .off }
    }

    private var isLimited: Bool {
        get { self == .exceptFileTenants }
        set { if newValue { self = .exceptFileTenants } }
    }

    static let limitedSetting = Setting<ServerConfig>("derived.limited_passthrough", \.proxy.passthrough.isLimited, "")
}
