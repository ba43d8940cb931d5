// Guards that apply beside the lists of a node's configuration, and the lines in which workers get them. They only restrict.

public import PikoConfig
import PikoText

/// One such list. Its entries apply as they would in a file.
public struct GuardList: Equatable, Sendable {
    /// Where a rule comes from.
    public enum Source: String, CaseIterable, Sendable {
        /// The node's file or flags, or the shared settings that it uses.
        case settings
        case tenant
        /// `piko rules add`.
        case rule
        /// Shared settings that the node's file hides, or that the node could not apply.
        case shared
        /// A write that lost against a concurrent one.
        case concurrent
        /// It closes a user or a tenant that would get what another owner of its name had.
        case former
        /// It closes every endpoint of a node that has lost its rules.
        case lost
    }

    /// How a rule of `piko rules` applies.
    public enum Option: String, Sendable {
        /// It leaves the endpoints of tenants out.
        case withoutTenant = "without_tenant"
        /// Its login keeps its provider, whichever the endpoint has.
        case namesProvider = "names_provider"
    }

    public let source: Source
    public private(set) var options: Set<Option>
    /// Set if the list is a tenant's own.
    public let tenant: String?
    /// Entries of `endpoints` that guard nothing stay, because a later guard then only restricts their endpoints.
    public private(set) var entries: [EndpointRule]
    /// What a rule of `piko rules` sets beside its guards and limits. It is no part of the entry, so nodes need not agree on it.
    public private(set) var preferences = RulePreferences()

    /// A line must fit into one field of a control message.
    private static let lineBytesMax = 60_000

    public init(_ entries: [EndpointRule], from source: Source, tenant: String? = nil, options: Set<Option> = []) {
        self.options = options
        self.source = source
        self.tenant = tenant
        self.entries = entries.map { source == .rule ? $0.onlyRestrictions : $0.onlyGuard }.filter { !$0.addsUp || $0.restricts }
        if source == .rule { preferences = RulePreferences(entries) }
    }

    public var affinity: AffinityChoice? { preferences.affinity }
    public var hasEffect: Bool { entries.contains(where: \.restricts) || preferences != RulePreferences() }

    var followsProvider: Bool { source == .rule && !options.contains(.namesProvider) }

    /// `name`: nil for an endpoint without a tenant.
    func applies(toTenant name: String?) -> Bool {
        if tenant == name { return true }
        // A tenant's endpoint may be named like a closed user's.
        return tenant == nil && source != .former && !options.contains(.withoutTenant)
    }

    /// Reads a rule. One that this version does not understand closes the endpoints that it matches.
    public static func entry(_ text: String) -> EndpointRule {
        if text.utf8.count <= lineBytesMax, let rule = try? EndpointRule(settingText: text) { return rule }
        var closed = EndpointRule.closed
        let match = text.split(separator: "&").first { $0.hasPrefix("match=") }?.dropFirst("match=".count)
        closed.match = match.flatMap { PercentText.decode(String($0.prefix(1_024))) } ?? "*"
        closed.addsUp = text.hasSuffix("&" + EndpointRule.mark)
        return closed
    }

    /// Lines that replace all lists of a worker. They don't repeat the lists that it has as `known`.
    public static func lines(of lists: [GuardList], after known: [GuardList] = []) -> [String] {
        let changed = Array.withoutCommonEnds(known, lists, by: ==).new
        var lines = ["begin"]
        if changed.startIndex > 0 { lines.append("keep-first \(changed.startIndex)") }
        for list in changed {
            lines.append("list \(list.source.rawValue) \(list.tenant ?? "")")
            lines += list.options.map { "option \($0.rawValue)" }
            if let affinity = list.affinity { lines.append("affinity \(affinity.rawValue)") }
            if let timeout = list.preferences.timeout { lines.append("timeout \(timeout.settingText)") }
            lines += list.entries.map(Self.line(ofEntry:))
        }
        if changed.endIndex < lists.count { lines.append("keep-last \(lists.count - changed.endIndex)") }
        return lines + ["end"]
    }

    private static func line(ofEntry rule: EndpointRule) -> String {
        guard rule.restricts else {
            return (["except"] + ([rule.match] + rule.except).map { PercentText.encode($0, keeping: "/*") }).joined(separator: " ")
        }
        let text = rule.settingText
        return "guard \(text.utf8.count <= lineBytesMax ? text : entry(text).settingText)"
    }

    /// Collects such lines.
    public struct Reader {
        private var lists: [GuardList] = []
        private var known: [GuardList] = []

        public init() {}

        /// Returns the lists after their last line.
        public mutating func read(_ line: String) -> [GuardList]? {
            let words = line.split(separator: " ").map(String.init) + ["", "", ""]
            switch words[0] {
            case "begin": lists = []
            case "end":
                known = exchange(&lists, with: [])
                return known
            case "keep-first": lists += known.prefix(max(0, Int(words[1]) ?? .max))
            case "keep-last": lists += known.suffix(max(0, Int(words[1]) ?? .max))
            case "option" where !lists.isEmpty:
                if let option = Option(rawValue: words[1]) { lists[lists.count - 1].options.insert(option) }
            case "affinity" where !lists.isEmpty: lists[lists.count - 1].preferences.affinity = AffinityChoice(rawValue: words[1])
            case "timeout" where !lists.isEmpty: lists[lists.count - 1].preferences.timeout = try? Duration(settingText: words[1])
            case "or-user" where lists.last?.entries.last?.requiresToken == true:
                // Only the previous release writes this line, after a rollback.
                let last = lists[lists.count - 1].entries.count - 1
                lists[lists.count - 1].entries[last].token = EndpointRule.orUser
            case "list": lists.append(GuardList([], from: Source(rawValue: words[1]) ?? .rule, tenant: words[2].isEmpty ? nil : words[2]))
            case "guard" where !lists.isEmpty: lists[lists.count - 1].entries.append(entry(words[1]))
            case "except" where !lists.isEmpty:
                var exception = EndpointRule()
                exception.match = PercentText.decode(words[1]) ?? ""
                exception.except = words.dropFirst(2).filter { !$0.isEmpty }.compactMap { PercentText.decode($0) }
                lists[lists.count - 1].entries.append(exception)
            default: break
            }
            return nil
        }
    }
}
