// The environment's values arrive as they were set.

import PikoReactor
import Testing

@Suite(.serialized) struct ProgramEnvironmentTests {
    @Test(arguments: ["", "a=b", "=", "\u{301}a", "\u{200d}", "\u{fe0f}=x"]) func aValueMayStartWithAnything(value: String) {
        ProgramEnvironment.set("PIKO_TEST_VALUE", value)
        defer { ProgramEnvironment.remove(["PIKO_TEST_VALUE"]) }
        #expect(ProgramEnvironment.variables["PIKO_TEST_VALUE"] == value)
    }
}
