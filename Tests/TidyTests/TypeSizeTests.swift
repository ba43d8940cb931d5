// A type is as large as its declaration and all its extensions in the same module together.

import Testing

@Suite struct TypeSizeTests {
    private static let linesMax = 699
    /// Types that only wire their parts together.
    private static let tighter = ["Worker.ProxyConnection": 400, "Supervisor.Node": 600]
    /// Older types above the limit. Lower a figure when its type shrinks, and never raise one.
    private static let older = [
        "ServerSettings.ServerConfig": 951,
        "Control.ControlMessage": 801, "Gossip.GossipMachine": 1_613,
        "Transport.HTTPConnection": 1_481, "Wire.YamuxSession": 732,
    ]

    private static func sizes(_ files: [SourceFile]) -> [String: Int] {
        let declaration = /(?:@?[a-z]+ )*(?:class|struct|enum|actor|protocol|extension) ([A-Z][A-Za-z0-9]*)/
        var sizes: [String: Int] = [:]
        for file in files {
            var current: String?
            for line in file.lines {
                let isOutermost = line.first != " " && line.first != "/"
                if isOutermost, let match = line.prefixMatch(of: declaration) { current = "\(file.module).\(match.1)" }
                if let current { sizes[current, default: 0] += 1 }
                if isOutermost, line.hasSuffix("}") { current = nil }
            }
        }
        return sizes
    }

    @Test func extensionsCount() {
        let one = SourceFile(path: "Sources/M/A.swift", lines: ["public final class A {", "    struct B {}", "}", "", "enum C {}"])
        let other = SourceFile(path: "Sources/M/A+More.swift", lines: ["// More.", "extension A: P {", "", "}", "func free() {", "}"])
        #expect(Self.sizes([one, other]) == ["M.A": 6, "M.C": 1])
    }

    @Test func typesStaySmall() {
        let sizes = Self.sizes(Tree.files(["Sources"], ["swift"]))
        for (name, lines) in sizes {
            let limit = Self.older[name] ?? Self.tighter[name] ?? Self.linesMax
            #expect(lines <= limit, "\(name) is too large: give one of its jobs to a new type")
        }
        for name in Self.older.keys { #expect(sizes[name] ?? 0 > Self.linesMax, "remove \(name) from the list") }
    }
}
