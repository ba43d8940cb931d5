// One route: a host and a path that lead to an endpoint (docs/routes.md).

internal import PikoBase
public import PikoConfig

/// Sends the requests for a host, or for a part of it, to an endpoint.
public struct HostRoute: SettingItem {
    /// In lower case. A leading "*." stands for exactly one label.
    public var host = ""
    /// Whole segments without a final slash; empty for the whole host.
    public var path = ""
    /// The operator names a tenant's endpoint as "TENANT/ENDPOINT". A tenant names its own without the tenant.
    public var endpointID = ""
    /// Whether the service gets the request without `path`.
    public var stripsPath = false
    public var plan = RoutePlan()

    public static let placeholder = "ROUTE"
    static let pathBytesMax = 1_024
    /// Of the text form, which must fit into a message to a worker.
    static let textBytesMax = 60_000

    public init() {}

    /// Reads HOST[/PATH]=ENDPOINT[?PLAN]. A slash after the endpoint strips the path.
    public init(settingText text: String) throws(SettingError) {
        var parts = text.utf8.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2 else { throw SettingError("is not a route; write HOST=ENDPOINT or HOST/PATH=ENDPOINT") }
        if let mark = parts[1].firstIndex(of: UInt8(ascii: "?")) {
            plan = try RoutePlan(query: String(decoding: parts[1][mark...].dropFirst(), as: UTF8.self))
            parts[1] = parts[1][..<mark]
        }
        let slash = parts[0].firstIndex(of: Self.slash) ?? parts[0].endIndex
        stripsPath = parts[1].last == Self.slash
        endpointID = String(decoding: parts[1].dropLast(stripsPath ? 1 : 0), as: UTF8.self)
        (host, path) = (String(decoding: parts[0][..<slash], as: UTF8.self), String(decoding: parts[0][slash...], as: UTF8.self))
        if let problem = Self.checkHost(host) { throw SettingError("has a host that \(problem)") }
        if let problem = Self.checkPath(path) { throw SettingError("has a path that \(problem)") }
        if let problem = Self.checkEndpoint(endpointID) { throw SettingError("has an endpoint that \(problem)") }
        host = Self.normalised(host) ?? host
        path = Self.withoutFinalSlash(path)
        if let problem { throw SettingError("is not a valid route: \(problem)") }
        // Escaping can at most triple a text.
        if text.utf8.count * 3 > Self.textBytesMax, settingText.utf8.count > Self.textBytesMax {
            throw SettingError("takes more than \(Self.textBytesMax) bytes to store; shorten its pages")
        }
        if plan.rewrite.isEmpty { return }
        stripsPath = plan.rewrite == "/"
        plan.rewrite = Self.withoutFinalSlash(plan.rewrite)
    }

    public var settingText: String { "\(host)\(path)=\(endpointID)\(stripsPath ? "/" : "")\(plan.isEmpty ? "" : "?" + plan.query)" }

    /// The endpoints that its plan names besides `endpointID`.
    public var otherEndpoints: [String] { plan.isEmpty ? [] : plan.endpoints.filter { $0 != endpointID } }

    private static let basicSettings: [Setting<HostRoute>] = [
        Setting("host", \.host, isRequired: true, check: checkHost, ""),
        Setting("path", \.path, check: checkPath, ""),
        Setting("endpoint_id", \.endpointID, isRequired: true, check: checkEndpoint, ""),
        Setting("strip_path", \.stripsPath, ""),
    ]

    package static let schema = Schema<HostRoute>(basicSettings + Setting.group("", \.plan, RoutePlan.settings))

    package static func prepared(_ node: YAMLNode) throws(YAMLError) -> YAMLNode { try RoutePlan.prepared(node) }

    package var problem: String? {
        if plan.isEmpty { return nil }
        if stripsPath, !plan.rewrite.isEmpty { return "strip_path and rewrite exclude each other; remove one" }
        return plan.problem(beside: endpointID)
    }

    package var node: YAMLNode { Self.keys.node(of: self) { RoutePlan.map(at: $0.path, of: $1) } }

    static let refusal = "is not a route; write a map with host, endpoint_id and other keys, as in docs/routes.md"
    private static let keys = ItemKeys(schema.settings, defaults: HostRoute(), refusal: refusal)

    private static let slash = UInt8(ascii: "/")

    private static func withoutFinalSlash(_ path: String) -> String {
        path.utf8.last == slash ? String(decoding: path.utf8.dropLast(), as: UTF8.self) : path
    }

    private static func normalised(_ host: String) -> String? {
        host.hasPrefix("*.") ? DomainName.normalised(host.dropFirst(2)).map { "*." + $0 } : DomainName.normalised(host)
    }

    @Sendable private static func checkHost(_ host: String) -> String? {
        if normalised(host) != nil { return nil }
        if !host.utf8.allSatisfy({ $0 < 0x80 }) { return "is not ASCII; write the name's xn-- form" }
        return "is not a host name; write shop.example.com or *.example.com, without a scheme, port or path"
    }

    @Sendable static func checkPath(_ path: String) -> String? {
        if path.isEmpty { return nil }
        guard path.utf8.first == slash else { return "must start with a slash" }
        guard path.utf8.count <= pathBytesMax else { return "is longer than \(pathBytesMax) bytes" }
        if path.utf8.contains(UInt8(ascii: "*")) { return "contains *; a path already covers everything below it" }
        guard path.utf8.allSatisfy({ $0 > 0x20 && $0 != 0x7F && !"%\\;?#=,".utf8.contains($0) }) else {
            return "contains a space or one of % \\ ; ? # = and the comma; write only plain segments, such as /api/v1"
        }
        var segments = path.utf8.dropFirst().split(separator: slash, omittingEmptySubsequences: false)
        if segments.last?.isEmpty == true { segments.removeLast() }
        let isPlain = !segments.contains { $0.count <= 2 && $0.allSatisfy { $0 == UInt8(ascii: ".") } }
        return isPlain ? nil : "has an empty segment, \".\" or \"..\""
    }

    @Sendable static func checkEndpoint(_ name: String) -> String? {
        let parts = name.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        if parts.count == 2, TenantRule.id(parts[0]) != nil { return "does not start with a tenant's name; write TENANT/ENDPOINT" }
        return name.utf8.count > 255 ? "is longer than 255 bytes" : Rule.endpoint(parts[parts.count - 1])
    }
}
