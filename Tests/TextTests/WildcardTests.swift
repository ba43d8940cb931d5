// The four meanings of "*", side by side.

import PikoText
import Testing

@Suite struct WildcardTests {
    @Test(arguments: [
        ("*.b.c", "a.b.c", "label subdomains glob"), ("*.b.c", "x.a.b.c", "subdomains glob"), ("*.b.c", "b.c", ""), ("*.b.c", "ab.c", ""),
        ("*", "a.b", "subdomains prefix glob"), ("a-*", "a-b.c", "prefix glob"), ("a*b*c", "abxc", "glob"), ("ab*ba", "aba", ""),
    ])
    func meaningsDiffer(_ pattern: String, _ name: String, _ expected: String) {
        let answers = [
            ("label", Wildcard.oneLabel(covering: name) == pattern), ("subdomains", Wildcard.matchesSubdomains(pattern, name)),
            ("prefix", Wildcard.prefix(of: pattern).map { name.hasPrefix($0) } ?? false),
            ("glob", Glob(pattern.utf8).matches(ArraySlice(name.utf8))),
        ]
        #expect(answers.filter(\.1).map(\.0).joined(separator: " ") == expected)
    }
}
