// Masks the values of a tenant's secret keys, and puts header values back when masked rules are sent again.

import PikoConfig
package import PikoJSON
import PikoServerSettings
import PikoText

package enum TenantSecrets {
    /// Where a secret stands. A header value stays with its rule's pattern, so that it never moves to other endpoints.
    private struct Place: Hashable {
        var path = ""
        var rule = ""
        var header = ""
    }

    private typealias Change = (Place, String) -> String

    package static let mask = "***"

    package static func masked(_ settings: JSONValue) -> JSONValue { changing(settings, at: Place()) { _, _ in mask } }

    /// The settings with each masked header value taken from `old`.
    package static func restoringHeaders(_ settings: JSONValue, from old: JSONValue) throws(Refusal) -> JSONValue {
        var known: [Place: [String]] = [:]
        _ = changing(old, at: Place()) { place, value in
            known[place, default: []].append(value)
            return value
        }
        let field = settings[RuleKey.endpoints] == nil ? RuleKey.rules : RuleKey.endpoints
        var missing: Place?
        var kept: [(place: Place, value: String)] = []
        let restored = changing(settings, at: Place()) { place, value in
            if place.header.isEmpty { return value }
            let before = known[place]?.isEmpty == false ? known[place]?.removeFirst() : nil
            guard value == mask else { return value }
            if let before { kept.append((place, before)) } else { missing = place }
            return before ?? value
        }
        // One of several rules with the same pattern and header is gone.
        for (place, value) in kept where known[place, default: []].contains(where: { $0 != value }) {
            throw Refusal(field: field, "*** does not tell which \(place.header) stays for \"\(place.rule)\"; write it out")
        }
        guard let missing else { return restored }
        throw Refusal(field: field, "the rule for \"\(missing.rule)\" has no value of \(missing.header) to keep; write it out")
    }

    private static func changing(_ json: JSONValue, at place: Place, _ change: Change) -> JSONValue {
        let key = TenantKeys.byPath[place.path]
        switch json {
        case .null:
            return json
        case .array(let items):
            return .array(items.map { changing($0, at: place, change) })
        case .object(let members):
            var inner = place
            if place.path == RuleKey.rules, let match = json["match"] { inner.rule = match.string ?? match.documentText }
            return .object(
                members.map { member in
                    if key?.holdsHeaders == true {
                        inner.header = member.name.lowercased()
                    } else {
                        let path = TenantKeys.path(member.name, in: place.path)
                        // A value stays when its list moves from one key to the other.
                        inner.path = path == RuleKey.endpoints ? RuleKey.rules : path
                    }
                    return JSONMember(member.name, changing(member.value, at: inner, change))
                })
        case .string(let text) where place.path == RuleKey.rules:
            return .string(changing(ruleText: text, change))
        case .string(let text) where key?.holdsHeaders == true && place.header.isEmpty:
            return .string(changing(headerLine: text, at: place, change))
        default:
            guard key?.isSecret == true else { return json }
            let text = json.string ?? json.documentText
            let changed = change(place, text)
            return changed == text ? json : .string(changed)
        }
    }

    /// "NAME: VALUE".
    private static func changing(headerLine line: String, at place: Place, _ change: Change) -> String {
        let name = line.prefix { $0 != ":" }
        let value = String(line.dropFirst(name.count + 1).drop { $0 == " " })
        let changed = change(Place(path: place.path, rule: place.rule, header: name.lowercased()), value)
        return changed == value ? line : "\(name): \(changed)"
    }

    /// A rule in the form of a flag: "match=NAME&KEY=VALUE".
    private static func changing(ruleText text: String, _ change: Change) -> String {
        let rule = (try? EndpointRule(settingText: text))?.match ?? ""
        let pairs = text.pieces(between: "&").map(String.init).map { pair in
            let name = pair.prefix { $0 != "=" }
            let path = TenantKeys.path(name.filter { !$0.isWhitespace }, in: RuleKey.rules)
            guard TenantKeys.byPath[path]?.isSecret == true else { return pair }
            guard let line = PercentText.decode(String(pair.dropFirst(name.count + 1))) else { return pair }
            let changed = changing(headerLine: line, at: Place(path: path, rule: rule), change)
            return changed == line ? pair : "\(name)=\(PercentText.encode(changed, keeping: "*:"))"
        }
        return pairs.joined(separator: "&")
    }
}
