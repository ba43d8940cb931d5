// Recognises text that stands where a variable's value was meant to be. Anyone who has seen the file's template knows that text.

/// Why a value is not the one that the file's author meant.
enum Placeholder {
    /// `${NAME:-default}` or `${NAME:?message}`, as shells and Compose write them, while the variable is unset.
    case shellDefault
    /// A secret that is `${NAME}` itself.
    case unexpanded

    init?(_ node: YAMLNode, isSecret: Bool) {
        if node.hasShellDefault {
            self = .shellDefault
            return
        }
        guard isSecret, node.variable == .none, case .scalar(let text, _) = node.content else { return nil }
        let secret = trimmed(text)
        let password = secret.drop { $0 != ":" }.dropFirst()
        guard secret.hasSuffix("}"), secret.hasPrefix("${") || password.hasPrefix("${") else { return nil }
        self = .unexpanded
    }

    /// It never shows the value, which may hold a part of a secret.
    var advice: String {
        switch self {
        case .shellDefault: "its variable is not set, and ${X:-…} and ${X:?…} are not supported; set it, or write ${X:default}"
        case .unexpanded: "is a ${…} placeholder; add --config.expand-env, or write the secret itself"
        }
    }

    /// Whether the text after the colon of `${NAME:…}` starts with a shell's operator.
    static func isShellDefault(_ text: [UInt8]) -> Bool {
        guard text.first == UInt8(ascii: "-") else { return text.first == UInt8(ascii: "?") }
        let isNumber = Double(String(decoding: text, as: UTF8.self))?.isFinite ?? false
        return !isNumber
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
