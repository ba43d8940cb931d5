// How many sessions an agent may be opening to one server at a time. Pure; `DialQueue` applies it.
//
// Thousands of attempts at once share the processor until all of them time out, and their retries do the same. The window grows while
// answers stay quick, so that a long path is still filled.

/// The limit for one burst of attempts.
struct DialWindow {
    private static let sizes = 32...1_024
    /// An answer is slow if it takes longer than this, and than twice the fastest.
    private static let slowTime = Duration.seconds(1)

    private(set) var size = Self.sizes.lowerBound
    private var fastest: Duration?

    mutating func answered(after time: Duration) {
        let fastest = min(fastest ?? time, time)
        self.fastest = fastest
        if time > max(Self.slowTime, fastest * 2) { return failed() }
        size = min(size + 1, Self.sizes.upperBound)
    }

    mutating func failed() { size = max(size * 3 / 4, Self.sizes.lowerBound) }
}
