// What a visitor asked for before the login. Every step passes it on, sealed.

struct LoginRequest {
    var provider: String
    /// With its port. The configuration names it as a host of the endpoint.
    var authority: String
    var endpoint: String
    var target: String
    /// The secret of `BrowserBinding.visit`.
    var visit: String
    var asksAgain: Bool

    /// The time for the visitor at the provider.
    static let seconds: UInt64 = 900
    fileprivate static let fieldCount = 6

    var fields: [String] { [provider, authority, endpoint, target, visit, asksAgain ? "1" : ""] }
    /// Always absolute, so that a target such as //example.com stays a path.
    var url: String { "https://\(authority)\(target)" }
    var host: [UInt8] { Array(authority.utf8.prefix { $0 != UInt8(ascii: ":") }) }

    /// A longer target gives way to its path, or to "/".
    func shortened(to bytesMax: Int) -> LoginRequest {
        var short = self
        short.target = [target, String(target.prefix { $0 != "?" })].first { $0.hasPrefix("/") && $0.utf8.count <= bytesMax } ?? "/"
        return short
    }
}

extension LoginKeys {
    /// The request at the start of a sealed value, and the fields after it.
    func request(in text: String?, _ purpose: Purpose, now: UInt64) -> (request: LoginRequest, rest: [String])? {
        guard let text, let fields = open(purpose, Array(text.utf8), now: now)?.fields, fields.count >= LoginRequest.fieldCount else {
            return nil
        }
        let request = LoginRequest(
            provider: fields[0], authority: fields[1], endpoint: fields[2], target: fields[3], visit: fields[4],
            asksAgain: !fields[5].isEmpty)
        return (request, Array(fields.dropFirst(LoginRequest.fieldCount)))
    }
}
