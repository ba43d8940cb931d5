// What an HTTP/2 connection's latest responses say about its next ones. Pure.

import PikoWire

/// The responses of one connection since its last large one.
struct ResponseHistory {
    /// A response of half a window is a download.
    static let largeBytes = YamuxLimits.initialWindowBytes / 2
    private static let smallBytes = 32_768
    /// More than the scripts and styles that a page loads before its photos.
    private static let lightScore = 100
    private var score = 0
    /// Whether the latest response was no download. A page's other files may then all start.
    private(set) var expectsSmall = false

    /// Whether most responses have been small for a while, as an API client's are. The connection then needs no gate.
    var isLight: Bool { score >= Self.lightScore }

    /// Takes the size of a finished response, or of a running one that is already large.
    mutating func note(bytes: Int, serviceTime: Duration = .zero) {
        guard bytes < Self.largeBytes else {
            self = ResponseHistory()
            return
        }
        expectsSmall = true
        // Static files come quickly. A slow API loses most at the gate, so its responses count three times, also medium ones.
        let weight = serviceTime < Overload.longWait ? 1 : 3
        // The score has a reserve, so that an occasional medium response changes nothing.
        score = bytes <= Self.smallBytes || weight > 1 ? min(score + weight, Self.lightScore * 5 / 4) : max(score - 2, 0)
    }
}
