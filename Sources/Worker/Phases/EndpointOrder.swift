// The order in which one request tries the endpoints of its route (docs/routes.md). Pure.

/// Endpoints are known by their place in the route's list, where `endpoint_id` is first.
struct EndpointOrder {
    static let main = 0
    /// A request draws one of so many numbers.
    static let lots = 100

    private let first: Int
    /// Whether a header has chosen the first endpoint. No other may serve then.
    private let isPinned: Bool
    /// One bit for each place.
    private var tried: UInt32 = 0
    /// The first endpoint that has spared its last resorts for the sake of a later one. It gets another try when none is left.
    private var reserve: Int?
    private var hasUsedReserve = false

    init(pinnedTo place: Int) {
        first = place
        isPinned = true
    }

    /// The shares cover the numbers from 0 up, so a share that grows keeps its visitors.
    init(lot: Int, shares: [(place: Int, percent: Int)]) {
        var end = 0
        let drawn = shares.first { share in
            end += share.percent
            return lot < end
        }
        first = drawn?.place ?? Self.main
        isPinned = false
    }

    /// Takes the next endpoint; nil if none is left. One that is resting comes last. Only `first` is tried of those with a share, so
    /// none of them gets more than its share.
    mutating func next(fallback: [Int], isLeftOut: (Int) -> Bool, isResting: (Int) -> Bool) -> Int? {
        var resting: Int?
        for step in 0..<(isPinned ? 1 : 2 + fallback.count) {
            let place = step < 2 ? (step == 0 ? first : Self.main) : fallback[step - 2]
            if tried & (1 << place) != 0 || isLeftOut(place) { continue }
            if !isResting(place) { return take(place) }
            resting = resting ?? place
        }
        if let resting { return take(resting) }
        guard !hasUsedReserve, let reserve, !isLeftOut(reserve) else { return nil }
        hasUsedReserve = true
        return reserve
    }

    /// Whether an endpoint is left that has had no try.
    func hasNext(fallback: [Int], isLeftOut: (Int) -> Bool) -> Bool {
        var rest = self
        rest.reserve = nil
        return rest.next(fallback: fallback, isLeftOut: isLeftOut, isResting: { _ in false }) != nil
    }

    mutating func keepInReserve(_ place: Int) { reserve = reserve ?? place }

    private mutating func take(_ place: Int) -> Int {
        tried |= 1 << place
        return place
    }
}
