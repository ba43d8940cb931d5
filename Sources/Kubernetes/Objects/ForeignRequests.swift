// What an object asks of other controllers. It may be a login or an access list, so the object is not served without it. Pure.

internal import PikoBase
internal import PikoJSON
internal import PikoText

/// The annotations of other controllers on one object, and a Service's source ranges.
struct ForeignRequests: Equatable {
    /// How visitors would reach the object.
    enum Role: Equatable {
        /// No list of guards could be complete, so unknown annotations count until the Ingress is published.
        case ingress
        /// Only guards count, because other controllers keep writing notes on Services.
        case labelledService
        /// The ranges of the Service's own load balancer don't count either, because an Ingress never passed through that.
        case backend(service: String)
    }

    private static let rangesField = "loadBalancerSourceRanges"
    private static let everyone: Set<Substring> = ["0.0.0.0/0", "::/0"]
    private static let blocksBytesMax = 200

    /// Whether the Ingress is already served. A note that some tool adds must not take it offline.
    var isPublished = false
    /// Whether it has nginx's `affinity`.
    private(set) var isSticky = false
    private let role: Role
    private var guards: [String] = []
    private var unknown: [String] = []
    /// The names that are harmless, or that `ignore-unsupported` covers.
    private var ignored: [String] = []
    /// The object's names that `ignore-unsupported` lists.
    private var listed: [String] = []
    /// The value for `--allow-ip`, if it has an access list.
    private var allowedBlocks: String?

    init(_ object: JSONValue, as role: Role, className: String) {
        self.role = role
        let annotations = object["metadata"]?["annotations"]
        let names = object.annotationNames
        let exceptions = Set(Self.items(of: annotations?["\(className)/ignore-unsupported"]?.string ?? "").map { String($0) })
        listed = (names + [Self.rangesField]).filter { exceptions.contains($0) }
        let isExcepted: (String) -> Bool = { exceptions == ["true"] || exceptions.contains($0) }
        for name in names {
            let annotation = ForeignAnnotation(name: name, value: annotations?[name]?.string ?? "")
            if annotation.asksForAffinity { isSticky = true }
            if case .backend = role, annotation.isBalancerRanges { continue }
            switch annotation.kind(className: className) {
            case .guarding: addGuard(name, allowList: annotation.isAllowList ? annotation.value : nil, isExcepted: isExcepted(name))
            case .unknown where role == .ingress && !isExcepted(name): unknown.append(name)
            case .unknown, .harmless: if role == .ingress { ignored.append(name) }
            case .unrelated: break
            }
        }
        let ranges = object["spec"]?.items(Self.rangesField).compactMap(\.string) ?? []
        if role == .labelledService, !ranges.isEmpty {
            addGuard(Self.rangesField, allowList: ranges.joined(separator: ","), isExcepted: isExcepted(Self.rangesField))
        }
    }

    /// The names that keep the object from being served.
    var unsupported: [String] { isRefused ? guards + unknown : [] }
    var isRefused: Bool { !guards.isEmpty || (!unknown.isEmpty && !isPublished) }
    /// Whether the other Ingresses of its hosts must not be served either.
    var closesHosts: Bool { guards.contains { ForeignAnnotation(name: $0).guardsWholeHost } }

    /// The unsupported names without their domains, for the status of an Ingress.
    var statusNames: Set<String> { Set(unsupported.prefix(Complaint.namesMax).map { ForeignAnnotation(name: $0).shortName }) }

    /// Names what the object is served without.
    var notices: [Complaint] {
        var notices: [Complaint] = []
        if !unknown.isEmpty {
            let message = """
                Piko does not know \(Complaint.list(unknown)), and keeps serving the Ingress without it; if it restricts access, \
                add a rule at the server; Piko would refuse this Ingress if it were created again
                """
            notices.append(.ignored("AnnotationUnknown", message))
        }
        if !ignored.isEmpty {
            let subject = if case .backend(let service) = role { "Service \(service)" } else { "it" }
            notices.append(.ignored("AnnotationIgnored", "Piko serves \(subject) without \(Complaint.list(ignored))"))
        }
        return notices
    }

    /// Nil if the object may be served. `endpoints` are its names, as `piko rules` takes them.
    func refusal(endpoints: [String], className: String) -> Complaint? {
        guard isRefused else { return nil }
        var cause = "not served, because Piko does not support"
        var exception = "set the annotation"
        if case .backend(let service) = role {
            cause = "the paths to Service \(service) are not served, because Piko does not support its"
            exception = "set the Service's annotation"
        }
        let start = """
            \(cause) \(Complaint.list(unsupported)); \(replacement(endpoints: endpoints)) remove what is unsupported, \
            or \(exception) \(className)/ignore-unsupported
            """
        let whole = "\(start): \"\((listed + unsupported).joined(separator: ","))\""
        return Complaint("Unsupported", whole.utf8.count <= Complaint.lengthMax ? whole : "\(start) to a list of these names")
    }

    /// The first step of the advice.
    private func replacement(endpoints: [String]) -> String {
        guard !ruleFlags.isEmpty, let endpoint = endpoints.first else { return "docs/migrating.md lists replacements;" }
        let others = endpoints.count > 1 ? ", and the same for its other endpoints" : ""
        let command = "at the server, run `piko rules add \(endpoint) \(ruleFlags)`\(others)"
        let rest = unsupported.allSatisfy(Self.isReplacedByRule) ? "" : "; that replaces only some of these, so also see docs/migrating.md"
        return "\(command)\(rest); then"
    }

    private var ruleFlags: String {
        let asksForLogin = guards.contains { ForeignAnnotation(name: $0).isLogin }
        let flags = [allowedBlocks.map { "--allow-ip \($0)" }, asksForLogin ? "--allow-domain DOMAIN" : nil]
        return flags.compactMap(\.self).joined(separator: " ")
    }

    private mutating func addGuard(_ name: String, allowList: String?, isExcepted: Bool) {
        let blocks = allowList.map { Self.items(of: $0) }
        // Any other entry may be an exception, such as "!10.0.0.0/8".
        if let blocks, !blocks.isEmpty, Self.everyone.isSuperset(of: blocks) { return }
        if isExcepted { return ignored.append(name) }
        guards.append(name)
        guard let blocks else { return }
        // The server's operator pastes this into a shell, and anyone in the namespace may have written it.
        let text = blocks.joined(separator: ",")
        let isPlain = text.utf8.allSatisfy { Hex.value($0) != nil || ".:/,".utf8.contains($0) }
        allowedBlocks = isPlain && (1...Self.blocksBytesMax).contains(text.utf8.count) ? text : "BLOCK"
    }

    private static func items(of list: String) -> [Substring] { list.split { $0 == "," || $0.isWhitespace } }

    private static func isReplacedByRule(_ name: String) -> Bool {
        let annotation = ForeignAnnotation(name: name)
        return annotation.isLogin || annotation.isAllowList || name == rangesField
    }
}
