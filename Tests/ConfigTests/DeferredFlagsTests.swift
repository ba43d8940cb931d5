// A command line costs only the flags of its own command.

import PikoConfig
import Testing

@Suite struct DeferredFlagsTests {
    @Test func otherCommandsMakeNoFlags() throws {
        @Sendable func unwanted() -> [FlagSpec] {
            Issue.record("another command made its flags")
            return []
        }
        let other = CommandSpec(name: "other", summary: "", details: "", flags: unwanted())
        let port = FlagSpec(name: "port", placeholder: "N", help: "")
        let server = CommandSpec(name: "server", summary: "", details: "", command: .serverRun, flags: [port], subcommands: [other])
        let root = CommandSpec(name: "piko", summary: "", details: "", flags: unwanted(), subcommands: [other, server])
        let outcome = try CommandLineParser(root).parse(["server", "--port", "1"])
        #expect(outcome == .run(Invocation(command: .serverRun, flags: [FlagValue(name: "port", value: "1")], path: ["piko", "server"])))
    }
}
