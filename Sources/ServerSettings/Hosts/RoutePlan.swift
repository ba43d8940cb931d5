// What a route does beyond leading to one endpoint: split, fall back, rewrite or answer (docs/routes.md).

import PikoConfig
import PikoText

/// The optional keys of a route. They concern only HTTP.
public struct RoutePlan: Equatable, Sendable {
    /// Each is "ENDPOINT: PERCENT".
    private var split: [String] = []
    public private(set) var headerName = ""
    /// Each is "VALUE: ENDPOINT".
    private var headerValues: [String] = []
    public private(set) var fallback: [String] = []
    /// The page for an outage.
    public private(set) var unavailable = ""
    /// What replaces the route's path, without a final slash.
    public internal(set) var rewrite = ""
    public private(set) var redirect = ""
    /// The page that answers every request.
    public private(set) var respond = ""
    /// Zero stands for the default.
    private var chosenStatus = 0

    /// The keys whose value in a file is a map.
    package static let maps = ["split", "by_header.values"]
    static let standInsMax = 16
    private static let headerValuesMax = 64
    private static let pageBytesMax = 8_192
    private static let redirectBytesMax = 2_048
    private static let redirectStatuses = [301, 302, 303, 307, 308]

    public init() {}

    public var isEmpty: Bool { self == RoutePlan() }

    /// The first of the keys that it has.
    package var firstKey: String? { isEmpty ? nil : Self.keys.chosen(in: self).first?.setting.path }

    /// Whether Piko answers by itself. The other keys have no effect then.
    public var answers: Bool { !redirect.isEmpty || !respond.isEmpty }

    /// Of such an answer.
    public var status: Int {
        if chosenStatus != 0 { return chosenStatus }
        return redirect.isEmpty ? 200 : 307
    }

    /// Sorted by name. In that order, they cover the numbers from 0 up.
    public var shares: [(endpoint: String, percent: Int)] {
        split.map(Self.pair).map { (endpoint: $0.key, percent: Int($0.value) ?? 0) }.sorted { $0.endpoint < $1.endpoint }
    }

    public var choices: [(value: String, endpoint: String)] { headerValues.map(Self.pair).map { (value: $0.key, endpoint: $0.value) } }

    /// Each endpoint that the keys name, once.
    var endpoints: [String] {
        var seen: Set<String> = []
        return (shares.map(\.endpoint) + choices.map(\.endpoint) + fallback).filter { seen.insert($0).inserted }
    }

    /// An entry of a map. Only its key may contain a colon.
    package static func pair(_ line: String) -> (key: String, value: String) {
        guard let colon = line.utf8.lastIndex(of: UInt8(ascii: ":")) else { return (line, "") }
        let value = line.utf8[colon...].dropFirst().drop { $0 == UInt8(ascii: " ") }
        return (String(decoding: line.utf8[..<colon], as: UTF8.self), String(decoding: value, as: UTF8.self))
    }

    // MARK: Keys

    static let settings: [Setting<RoutePlan>] = [
        Setting("split", list: \.split, placeholder: "SHARE", check: checkShare, "The percentage of requests for each other endpoint."),
        Setting("by_header.name", \.headerName, check: VisitorRule.headerName, "A request header that chooses the endpoint."),
        Setting("by_header.values", list: \.headerValues, placeholder: "VALUE", check: checkChoice, "The endpoint for each value."),
        Setting(
            "fallback", list: \.fallback, placeholder: "ENDPOINT", check: HostRoute.checkEndpoint,
            "The endpoints that stand by, in order."),
        text("unavailable", \.unavailable, check: checkPage, "The page that visitors get with 503 when no endpoint can serve."),
        text("rewrite", \.rewrite, check: checkRewrite, "The path that the service gets in place of the route's path."),
        text("redirect", \.redirect, check: checkRedirect, "A URL or path to which Piko redirects every request."),
        text("respond", \.respond, check: checkPage, "A page with which Piko answers every request."),
        Setting("status", \.chosenStatus, check: Rule.within(200...599), "The status for redirect (default 307) or respond (default 200)."),
    ]

    /// An empty value is a mistake. It would send the requests to the service.
    private static func text(
        _ path: String, _ property: Property<RoutePlan, String>, check: @escaping @Sendable (String) -> String?, _ help: String
    ) -> Setting<RoutePlan> {
        var setting = Setting(path, property, check: { $0.isEmpty ? "is empty; give it a value, or remove the key" : check($0) }, help)
        setting.refusesNull = true
        return setting
    }

    @Sendable private static func checkShare(_ line: String) -> String? {
        let (endpoint, percent) = pair(line)
        if let problem = HostRoute.checkEndpoint(endpoint) { return "has an endpoint that \(problem)" }
        let isShare = percent.utf8.allSatisfy(ASCII.isDigit) && (0...100).contains(Int(percent) ?? -1)
        return isShare ? nil : "is not a share; write a whole number from 0 to 100, as in split: {api-next: 10}"
    }

    @Sendable private static func checkChoice(_ line: String) -> String? {
        let (value, endpoint) = pair(line)
        if let problem = HostRoute.checkEndpoint(endpoint) { return "has an endpoint that \(problem)" }
        let isValue = (1...255).contains(value.utf8.count) && value.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7F } && !value.hasSuffix(" ")
        return isValue ? nil : "has no header's value; write one line of at most 255 bytes, as in values: {\"1\": api-next}"
    }

    @Sendable private static func checkPage(_ page: String) -> String? {
        if page.utf8.count > pageBytesMax { return "is longer than \(pageBytesMax) bytes; shorten the page, or let an agent serve it" }
        if (100...599).contains(Int(page) ?? 0) { return "is a status, not a page; write the page here, and a respond's status in status" }
        let isFile = !page.contains(where: \.isWhitespace) && (page.hasSuffix(".html") || page.hasPrefix("/") && page.contains("."))
        return isFile ? "is a file's name; write the page itself" : nil
    }

    /// Other gateways put the groups of a regular expression there.
    private static func checkGroups(_ target: String) -> String? {
        let hasGroup = zip(target.utf8, target.utf8.dropFirst()).contains { $0 == UInt8(ascii: "$") && ASCII.isDigit($1) }
        return hasGroup || target.hasSuffix("$request_uri")
            ? "has a variable; leave it out, because Piko appends the rest of the path" : nil
    }

    @Sendable private static func checkRewrite(_ path: String) -> String? {
        if let problem = HostRoute.checkPath(path) ?? checkGroups(path) { return problem }
        return (path + "/").hasPrefix("/_piko/") ? "is below /_piko, which belongs to Piko; choose another path" : nil
    }

    @Sendable private static func checkRedirect(_ target: String) -> String? {
        if target.utf8.count > redirectBytesMax { return "is longer than \(redirectBytesMax) bytes" }
        guard target.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F && $0 != UInt8(ascii: "\\") }) else {
            return "contains a space, a backslash or a character that is not ASCII; write it percent-encoded"
        }
        return RedirectTarget(target) == nil ? "is not a URL or a path; write https://example.com or /new" : checkGroups(target)
    }

    /// What is wrong with the keys taken together. `main`: the route's `endpoint_id`.
    func problem(beside main: String) -> String? {
        if !redirect.isEmpty, !respond.isEmpty { return "redirect and respond exclude each other; remove one" }
        if chosenStatus != 0, !answers { return "status needs redirect or respond; add one, or remove it" }
        if !redirect.isEmpty, !Self.redirectStatuses.contains(status) { return "status of a redirect must be 301, 302, 303, 307 or 308" }
        if !respond.isEmpty, status != 200, status < 400 { return "status of respond must be 200, or 400 to 599" }
        if headerName.isEmpty != headerValues.isEmpty { return "by_header needs both name and values" }
        if headerValues.count > Self.headerValuesMax { return "by_header has more than \(Self.headerValuesMax) values; remove some" }
        let shares = shares
        let others = endpoints.filter { $0 != main }
        if others.count > Self.standInsMax { return "names more than \(Self.standInsMax) other endpoints; remove some" }
        let total = shares.reduce(0) { $0 + $1.percent }
        if total > 100 { return "the shares of split add up to \(total); they may have at most 100" }
        if shares.contains(where: { $0.endpoint == main }) { return "split names \"\(main)\", which gets the rest; remove its share" }
        if fallback.contains(main) { return "fallback names \"\(main)\", which comes first anyway; remove it" }
        for (key, items) in [("split", shares.map(\.endpoint)), ("by_header.values", choices.map(\.value)), ("fallback", fallback)] {
            if Set(items).count < items.count { return "\(key) has an entry twice; remove one" }
        }
        guard let foreign = others.first(where: { OwnerName.tenantName(ofEndpoint: $0) != OwnerName.tenantName(ofEndpoint: main) }) else {
            return nil
        }
        return "\"\(foreign)\" and \"\(main)\" belong to different tenants; a route's endpoints must have one owner"
    }

    // MARK: Forms

    private static let keys = ItemKeys(settings, defaults: RoutePlan(), refusal: HostRoute.refusal)

    /// Reads KEY=VALUE&KEY=VALUE.
    init(query: String) throws(SettingError) { try Self.keys.assign(ItemKeys<Self>.pairs(in: query), to: &self) }

    var query: String { isEmpty ? "" : Self.keys.pairs(of: self).joined(separator: "&") }

    /// Turns the maps in a route of a file into lists of lines.
    static func prepared(_ node: YAMLNode, below prefix: String = "") throws(YAMLError) -> YAMLNode {
        guard case .map(var entries) = node.content else { return node }
        for (index, entry) in entries.enumerated() {
            let path = prefix + entry.key
            if maps.contains(path), !entry.value.isNull {
                entries[index].value.content = .list(try lines(of: entry))
            } else if prefix.isEmpty {
                entries[index].value = try prepared(entry.value, below: path + ".")
            }
        }
        return YAMLNode(.map(entries), at: node.position)
    }

    private static func lines(of map: YAMLEntry) throws(YAMLError) -> [YAMLNode] {
        guard case .map(let entries) = map.value.content else {
            let example = map.key == "split" ? "{api-next: 10}" : "{\"1\": api-next}"
            throw YAMLError("\(map.key) must be a map, such as \(example)", at: map.position)
        }
        return try entries.map { entry throws(YAMLError) in
            guard case .scalar(let text, _) = entry.value.content, !entry.value.isNull else {
                throw YAMLError("\(entry.key) must have one value", at: entry.position)
            }
            return YAMLNode(.scalar(text: "\(entry.key): \(text)", isQuoted: true), at: entry.position)
        }
    }

    /// The reverse of `prepared` for one key. Nil unless its value is a map.
    static func map(at path: String, of lines: [String]) -> YAMLNode? {
        guard maps.contains(path) else { return nil }
        return YAMLNode(map: lines.map(pair).map { ($0.key, YAMLNode(scalar: $0.value, isQuoted: path != "split")) })
    }
}
