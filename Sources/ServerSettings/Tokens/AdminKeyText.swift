// The form of an admin key, which servers and commands both recognise.

public enum AdminKeyText {
    /// Tells admin keys from tokens, and lets scanners find leaked ones.
    public static let prefix = "piko_admin_"
}
