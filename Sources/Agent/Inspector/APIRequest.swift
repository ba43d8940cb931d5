// A request to the inspector's port, and the rules that decide whether it is allowed.

internal import PikoBase
internal import PikoJSON
internal import PikoTelemetry
internal import PikoWire

/// Why the inspector refuses a request.
struct APIError: Error, Equatable {
    let status: Int
    let message: String

    init(_ status: Int, _ message: String) {
        self.status = status
        self.message = message
    }
}

/// A parsed request.
struct APIRequest {
    let head: MessageText
    let path: String
    let query: [String: String]
    var body: [UInt8] = []

    init(head bytes: [UInt8]) {
        head = MessageText(bytes)
        path = String(head.words[1].prefix { $0 != "?" })
        query = URLQuery.parse(head.words[1].dropFirst(path.count + 1))
    }

    var method: String { head.words[0] }
    var revealsSecrets: Bool { query["reveal"] == "true" }

    func number(_ name: String) throws(APIError) -> Int? {
        guard let text: String = query[name], !text.isEmpty else { return nil }
        guard let number: Int = Int(text), number >= 0 else { throw APIError(400, "\(name) must be a whole number, 0 or more") }
        return number
    }

    func json() throws(APIError) -> JSONValue {
        do {
            return try JSONValue.parse(body.span)
        } catch {
            throw APIError(400, "the body is not valid JSON: \(error.reason) at byte \(error.offset)")
        }
    }

    /// Throws unless the request may be served. `token` is the secret that only the inspector's own page can read in a browser.
    func authorize(token: Secret, password: Secret?) throws(APIError) {
        let host: String = head["host"] ?? ""
        // Any other name could be an attacker's domain that resolves to this machine.
        guard Self.isAddress(host) else { throw APIError(403, "open the inspector by its IP address or as localhost") }
        if let password {
            guard let given: BasicCredentials = BasicCredentials(head["authorization"] ?? ""), password.matches(given.password) else {
                throw APIError(401, "the inspector's password (--inspect.password) is missing or wrong")
            }
        } else if head["x-piko-forward"] != nil || head["x-forwarded-for"] != nil {
            throw APIError(403, "the request came through a tunnel or proxy; set inspect.password to allow that")
        }
        guard path.hasPrefix("/api/") else { return }
        let origin: String = "http://\(host)"
        guard head["origin"] ?? origin == origin, ["same-origin", "none"].contains(head["sec-fetch-site"] ?? "none") else {
            throw APIError(403, "other sites may not use the inspector's API")
        }
        // A browser sends Origin with every request that is not GET or HEAD. Sec-Fetch-Mode proves nothing: Node's fetch sends it too.
        let isBrowser: Bool = head["origin"] != nil || head["sec-fetch-site"] != nil
        if revealsSecrets || isBrowser && method != "GET", !token.matches((head["x-piko-inspector-token"] ?? "").latin1) {
            throw APIError(403, "send the token from /api/session in x-piko-inspector-token")
        }
        if method == "POST", head["content-type"]?.lowercased().hasPrefix("application/json") != true {
            throw APIError(415, "send JSON with Content-Type: application/json")
        }
    }

    private static func isAddress(_ host: String) -> Bool {
        let name: Substring = host.hasPrefix("[") ? host.dropFirst().prefix { $0 != "]" } : host.prefix { $0 != ":" }
        return name.lowercased() == "localhost" || IPAddress(text: String(name)) != nil
    }
}

extension Head {
    /// Parses a head that a user of the API has written.
    init(validating bytes: [UInt8], _ kind: HeadKind) throws(APIError) {
        self.init()
        var parser: HeadParser = HeadParser(kind: kind, limits: HeadLimits(bytesMax: 1_048_576, fieldsMax: 1_000))
        do throws(HTTPError) {
            guard try parser.parse(bytes.span, into: &self) == .complete else { throw HTTPError(status: 400, reason: "incomplete headers") }
        } catch {
            throw APIError(400, "the \(kind) is not valid HTTP: \(error.reason)")
        }
    }
}
