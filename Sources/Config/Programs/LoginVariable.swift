// The variable PIKO_LOGIN: what `piko login` would store, as one word that needs no quotes in a shell or an environment file.
//
//     url=https://piko.example.com,forward_url=URL,ca=PEM,token=TOKEN

import PikoText

/// One value of the variable.
package struct LoginVariable: Equatable {
    package static let name = "PIKO_LOGIN"
    private static let advice = "copy the whole line that piko users invite NAME --output env prints"

    package let url: ServerURL
    package let token: InviteToken
    /// The CAs in PEM format. Empty for the system's CAs.
    package var authorities = ""
    private let givenForwardURL: ServerURL?

    package var forwardURL: ServerURL? { givenForwardURL ?? LoginConfig.usualForwardURL(url) }

    /// Nil if the variable is unset or empty.
    package static func text(in environment: [String: String]) -> String? {
        let text = trimmed(environment[name] ?? "")
        return text.isEmpty ? nil : text
    }

    /// Also takes the whole line, because people paste that into a CI system's secrets.
    package init(text: String) throws(ConfigError) {
        let prefix = Self.name + "="
        var fields: [String: String] = [:]
        for field in text.dropFirst(text.hasPrefix(prefix) ? prefix.count : 0).split(separator: ",") {
            let parts = field.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
            guard parts.count == 2, let value = PercentText.decode(parts[1]) else { throw Self.error("is not url=URL,token=TOKEN") }
            guard fields.updateValue(value, forKey: parts[0]) == nil else { throw Self.error("has a field twice") }
        }
        try self.init(fields: fields)
    }

    /// Skips unknown fields, which a later version may add.
    package init(fields: [String: String]) throws(ConfigError) {
        guard let url = try Self.address("url", in: fields) else { throw Self.error("has no url") }
        guard let token = fields["token"].flatMap(InviteToken.init(text:)), !token.agent.isEmpty else {
            throw Self.error("has no valid token")
        }
        self.url = url
        self.token = token
        givenForwardURL = try Self.address("forward_url", in: fields)
        if fields["ca"] == "" { throw Self.error("ca is empty") }
        authorities = fields["ca"] ?? ""
    }

    /// The line for an environment file. The token comes last, so that a line that was cut short has a damaged token.
    package var line: String {
        let fields = [
            ("url", url.settingText),
            ("forward_url", givenForwardURL?.settingText ?? ""),
            ("ca", authorities),
            ("token", token.text),
        ]
        let texts = fields.filter { !$1.isEmpty }.map { "\($0)=\(PercentText.encode($1, keeping: ":/+"))" }
        return "\(Self.name)=\(texts.joined(separator: ","))"
    }

    /// `problem` must not quote the value. Any part of a damaged value may be the token.
    package static func error(_ problem: String) -> ConfigError { ConfigError("\(name): \(problem); \(advice)") }

    private static func address(_ field: String, in fields: [String: String]) throws(ConfigError) -> ServerURL? {
        guard let text = fields[field] else { return nil }
        guard let url = try? ServerURL(settingText: text) else { throw error("\(field) is not a URL such as https://piko.example.com") }
        return url
    }
}
