// Recognises text that stands where a variable's value was meant to be. Anyone who has seen the file's template knows that text.

internal import PikoText

/// Why a value is not the one that its author meant.
enum Placeholder {
    /// `${NAME:-default}` or `${NAME:?message}`, as shells and Compose write them, while the variable is unset.
    case shellDefault
    /// A secret in a file that is `${NAME}` or `$NAME` itself.
    case unexpanded
    /// The same in a flag, as in a container's command, which no shell reads.
    case unexpandedFlag
    /// A secret that has lost a part to an unset variable, as `k$Tr0ng` does.
    case shortened

    init?(_ node: YAMLNode, isSecret: Bool) {
        if node.hasShellDefault {
            self = .shellDefault
            return
        }
        guard isSecret, case .scalar(let text, _) = node.content else { return nil }
        switch node.variable {
        case .none where Self.isUnexpanded(text): self = .unexpanded
        case .unset where !node.isNothing: self = .shortened
        default: return nil
        }
    }

    /// It never shows the value, which may hold a part of a secret.
    var advice: String {
        switch self {
        case .shellDefault: "its variable is not set, and ${X:-…} and ${X:?…} are not supported; set it, or write ${X:default}"
        case .unexpanded: "is a ${…} or $NAME placeholder; add --config.expand-env, or write the secret itself"
        case .unexpandedFlag: "is a ${…} or $NAME placeholder that no shell has expanded; pass the secret itself"
        case .shortened: "has lost a part, because a variable in it is not set or empty; set it, or write $$ for a $ in the secret"
        }
    }

    /// Whether the secret, or the password in USER:PASSWORD, is nothing but a reference to a variable.
    static func isUnexpanded(_ text: String) -> Bool {
        guard text.utf8.contains(UInt8(ascii: "$")) else { return false }
        let secret = trimmed(text)
        let password = secret.drop { $0 != ":" }.dropFirst()
        return isReference(secret[...]) || isReference(password)
    }

    private static func isReference(_ text: Substring) -> Bool {
        if text.hasPrefix("${") { return text.hasSuffix("}") }
        // Kubernetes leaves $(NAME) in a pod's arguments if the variable is missing.
        if text.hasPrefix("$("), text.hasSuffix(")") { return isUpperCaseName(text.dropFirst(2).dropLast()) }
        return text.hasPrefix("$") && isUpperCaseName(text.dropFirst())
    }

    private static func isUpperCaseName(_ name: Substring) -> Bool {
        guard let first = name.utf8.first, !ASCII.isDigit(first) else { return false }
        return name.utf8.allSatisfy { ASCII.isAlphanumeric($0, or: "_") && ASCII.uppercased($0) == $0 }
    }

    /// How the text after the colon of `${NAME:…}` may have been meant.
    static func kind(ofDefault text: [UInt8]) -> YAMLNode.Variable {
        if text.first == UInt8(ascii: "?") { return .shellDefault }
        guard text.first == UInt8(ascii: "-") else { return .present }
        let isNumber = Double(String(decoding: text, as: UTF8.self))?.isFinite ?? false
        return isNumber ? .negativeDefault : .shellDefault
    }

    /// Sets what a start uses in place of `text`. A placeholder must admit nobody. Any other value stays as earlier versions read it.
    /// `isKept`: see `ConfigDecoder.keepsPlaceholders`.
    func tolerate<Root>(
        _ text: String, _ setting: Setting<Root>, in root: inout Root, as mistake: ConfigError, isKept: Bool
    ) throws(ConfigError) -> ToleratedError {
        let admitsHolder = setting.traits.contains(.admitsHolder)
        // Tokens and other nodes may rely on a shortened key, so it stays if nobody could guess it.
        let isKnown = self != .shortened || setting.traits.contains(.password) || text.utf8.count < SecretFile.keyBytesMin
        let isEmptyGuard = isKnown && setting.isSecret && setting.isGuard && !admitsHolder
        do throws(SettingError) {
            if !isKnown || !admitsHolder && !isEmptyGuard {
                try setting.assign(&root, text)
            } else if isKept {
                try setting.restore(&root, self == .shellDefault ? "${\(text)}" : text)
            } else if admitsHolder {
                try setting.assign(&root, Self.unknownSecret())
            } else if setting.form != .list {
                setting.makeEmpty(&root)
            }
        } catch {
            throw mistake
        }
        return ToleratedError(setting.path, mistake.message, isEmptyGuard: isEmptyGuard)
    }

    /// A secret that nobody knows. It also has the form USER:PASSWORD.
    static func unknownSecret() -> String {
        (0..<4).map { _ in String(UInt64.random(in: 0...UInt64.max), radix: 16) }.joined(separator: ":")
    }
}

extension YAMLNode {
    fileprivate var hasShellDefault: Bool {
        switch content {
        case .scalar: variable == .shellDefault
        case .list(let items): items.contains { $0.hasShellDefault }
        case .map(let entries): entries.contains { $0.value.hasShellDefault }
        }
    }
}
