// The order in which a request tries the endpoints of its route.

import Testing

@testable import PikoWorker

@Suite struct EndpointOrderTests {
    private let shares = [(place: 1, percent: 10), (place: 2, percent: 0), (place: 3, percent: 25)]

    private func all(_ order: EndpointOrder, leftOut: Set<Int> = [], resting: Set<Int> = []) -> [Int] {
        var order = order
        var places: [Int] = []
        while let next = order.next(fallback: [4, 1], isLeftOut: leftOut.contains, isResting: resting.contains) { places.append(next) }
        return places
    }

    @Test func eachShareCoversExactlyItsNumbers() {
        let firsts = (0..<EndpointOrder.lots).map { all(EndpointOrder(lot: $0, shares: shares))[0] }
        #expect(firsts == Array(repeating: 1, count: 10) + Array(repeating: 3, count: 25) + Array(repeating: 0, count: 65))
    }

    @Test func theDrawnEndpointComesFirstAndNoneComesTwice() {
        #expect(all(EndpointOrder(lot: 0, shares: shares)) == [1, 0, 4])
        #expect(all(EndpointOrder(lot: 10, shares: shares)) == [3, 0, 4, 1])
        #expect(all(EndpointOrder(lot: 99, shares: shares)) == [0, 4, 1])
    }

    @Test func aRestingEndpointComesLastAndOneThatIsLeftOutNever() {
        #expect(all(EndpointOrder(lot: 10, shares: shares), leftOut: [4], resting: [3, 0]) == [1, 3, 0])
    }

    @Test func theReserveGetsOneMoreTryAtTheEnd() {
        var order = EndpointOrder(lot: 99, shares: shares)
        var places: [Int] = []
        var hadNext: [Bool] = []
        while let next = order.next(fallback: [4], isLeftOut: { _ in false }, isResting: { _ in false }) {
            places.append(next)
            hadNext.append(order.hasNext(fallback: [4]) { _ in false })
            order.keepInReserve(next)
        }
        #expect(places == [0, 4, 0] && hadNext == [true, false, false])
    }

    @Test func nobodyStandsInForTheEndpointOfAHeader() {
        #expect(all(EndpointOrder(pinnedTo: 2), resting: [2]) == [2])
        #expect(all(EndpointOrder(pinnedTo: 2), leftOut: [2]).isEmpty)
    }
}
