// The forms that PyYAML, Ansible and Helm write: folded values, document marks, and flow values that start with a colon.

import PikoConfig
import PikoServerSettings
import Testing

@Suite struct YAMLFoldingTests {
    /// The document on one line for each value, or the error.
    private func rewritten(_ text: String) -> String {
        do {
            return YAML.write(try YAML.read(Array(text.utf8).span))
        } catch {
            return "\(error)"
        }
    }

    /// A text, and one that means the same in the strict grammar.
    static let forms: [(String, String)] = [
        ("a: b\n  c\n  d\ne: f\n", "a: b c d\ne: f\n"),
        ("a: b  \n\n\n    c # d\n", "a: \"b\\n\\nc\"\n"),
        ("a:\n  b\n  'c' [d] &e -f\n", "a: b 'c' [d] &e -f\n"),
        ("- a: b\n    c\n  d: e\n- f\n  g\n", "- a: b c\n  d: e\n- f g\n"),
        ("a: 'b  \n  ''c''\n\n  - d: e'\n", "a: \"b 'c'\\n- d: e\"\n"),
        ("a: \"b\\\n  \\ c \\\n  d\\t\n  e\"\n", "a: \"b c d\\t e\"\n"),
        ("a: 'b\n\n  '\n", "a: \"b\\n\"\n"),
        ("- 'a\n  b'\n", "- 'a b'\n"),
        ("a: {b: c\n    d, e: 'f\n    g'}\n", "a: {b: c d, e: 'f g'}\n"),
        ("a: ['b\n    c', d]\n", "a: ['b c', d]\n"),
        ("a: [::1, :443]\nb: {c: :80}\n", "a:\n- ::1\n- :443\nb:\n  c: :80\n"),
        ("a: b\n...\n", "a: b\n"),
        ("--- {a: b}\n", "a: b\n"),
        ("a: |+\n  b\n\n... # c\n\n# d\n", "a: \"b\\n\\n\"\n"),
        ("# a\n%YAML 1.1 # b\n---\nc: d\n", "c: d\n"),
        ("%YAML 1.2\r\n---\r\nc: d\r\n  e\r\n...\r\n", "c: d e\n"),
    ]

    @Test(arguments: forms)
    func meansTheSameOnOneLine(text: String, oneLine: String) {
        #expect(rewritten(text) == rewritten(oneLine))
    }

    @Test(arguments: forms)
    func theStrictGrammarNeedsOneLine(text: String, oneLine: String) throws {
        var limits = YAMLLimits()
        limits.isStrict = true
        let bytes = Array(text.utf8)
        #expect(throws: YAMLError.self) { try YAML.read(bytes.span, limits: limits) }
        let plain = Array(oneLine.utf8)
        #expect(YAML.write(try YAML.read(plain.span, limits: limits)) == rewritten(text))
    }

    @Test(arguments: [
        ("a: b\n  c: d\n", "2:3: unexpected indentation"),
        ("a: b\n  c\n  d:\n", "3:3: unexpected indentation"),
        ("a: b\n  'c': d\n", "2:3: unexpected indentation"),
        ("- a\n  - b\n", "2:3: unexpected indentation"),
        ("a: b\n  - c\n", "2:3: unexpected indentation"),
        ("a: b # c\n  d\n", "2:3: unexpected indentation"),
        ("a: b\n  # c\n  d\n", "3:3: unexpected indentation"),
        ("a: b\n\tc\n", "2:1: a tab"),
        ("a: [b\n  c]\n", "2:3: expected \",\""),
        ("a: ['b'\n  'c']\n", "2:3: expected \",\""),
        ("a: {b: c\n  d: e}\n", "2:3: expected \",\""),
        ("a: 'b\nc: 'd'\n", "1:4: the quote is not closed"),
        ("a:\n  b: \"c\n  d: e\"\n", "2:6: the quote is not closed"),
        ("a: \"b\n  c: \"d\"\n", "1:4: the quote is not closed"),
        ("[\"a,\n  \"b\"]\n", "1:2: the quote is not closed"),
        ("['a\n---\nb']\n", "1:2: the quote is not closed"),
        ("a: b\n'c\n d': e\n", "2:1: the quote is not closed"),
        ("a: b\n...\nc: d\n", "3:1: only comments"),
        ("a: b\n...\n---\nc: d\n", "3:1: a second document"),
        ("a: [b,\n...\n", "2:1: the end mark"),
        ("%YAML 1.1\na: b\n", "2:1: expected a line \"---\""),
        ("%YAML 2.0\n---\na: b\n", "1:1: directives"),
    ])
    func mistakeStaysAnError(text: String, message: String) {
        #expect(rewritten(text).hasPrefix(message))
    }

    @Test(arguments: ["- jti: a\n    b\n", "- jti: 'a\n    b'\n", "- jti: a\n...\n", "[]\n...\n", "%YAML 1.1\n---\n- jti: a\n"])
    func revocationFileKeepsItsGrammar(text: String) {
        #expect(throws: ConfigError.self) { try RevocationFile.parse(ConfigFile(name: "revoked.yaml", bytes: Array(text.utf8))) }
    }

    @Test func variablesExpandOnEveryLine() throws {
        func value(_ environment: [String: String]) throws -> YAMLNode? {
            let file = ConfigFile(name: "", bytes: Array("a: b\n  c ${NAME}\n  d\n".utf8))
            let expanded = try EnvironmentExpansion.expand(file, environment: environment)
            guard case .map(let entries) = try YAML.read(expanded.bytes.span, variables: expanded.variables).content else { return nil }
            return entries.first?.value
        }
        #expect(try value(["NAME": "x"])?.content == .scalar(text: "b c x d", isQuoted: false))
        #expect(try value([:])?.variable == .unset)
    }
}
