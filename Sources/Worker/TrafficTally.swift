// Collects a turn's additions to shared traffic counters. Otherwise all workers would write a busy endpoint's cache lines for each request.

import PikoMemory
import PikoReactor

/// Writes at the end of the turn, so the counters are current before a client has its response.
final class TrafficTally: AfterTurn {
    private struct Sums {
        var places = InlineArray<8, TrafficPlace?>(repeating: nil)
        /// A row of 16 columns for each place.
        var amounts = InlineArray<128, UInt64>(repeating: 0)
    }

    private let loop: Loop
    private let region: TrafficRegion
    #if !DEBUG
    @safe @exclusivity(unchecked)
    #endif
    private var sums = Sums()

    init(_ loop: Loop, _ region: TrafficRegion) {
        self.loop = loop
        self.region = region
    }

    func add(_ place: TrafficPlace, _ column: TrafficColumn, _ amount: UInt64 = 1) {
        let row = place.slot & 7
        if sums.places[row]?.slot != place.slot {
            write(row)
            sums.places[row] = place
            loop.afterTurn(self)
        }
        sums.amounts[row * 16 + column.rawValue] &+= amount
    }

    override func run() { for row in sums.places.indices { write(row) } }

    private func write(_ row: Int) {
        guard let place = sums.places[row].take() else { return }
        for index in 0..<16 where sums.amounts[row * 16 + index] != 0 {
            let amount = exchange(&sums.amounts[row * 16 + index], with: 0)
            if let column = TrafficColumn(rawValue: index) { region.add(place, column, amount) }
        }
    }
}
