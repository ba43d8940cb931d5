// How many random rounds a test runs. Plain script/test runs fewer, to be quick; script/test all and CI run them all.

internal import PikoReactor

public enum Rounds {
    private static let areFew = ProgramEnvironment.variables["PIKO_FEW_ROUNDS"] == "1"

    /// `all`, or a quarter of that.
    public static func of(_ all: Int) -> Int { areFew ? (all + 3) / 4 : all }
}
