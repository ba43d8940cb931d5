// Whether a takeover fits into the limit on descriptors.

import Testing

@testable import PikoSupervisor

@Suite struct DescriptorNeedTests {
    @Test func eachPortCountsTwice() {
        #expect(DescriptorNeed(ports: 400, workers: 8, newWorkers: 8).problem(limit: 1_024) == nil)
        #expect(DescriptorNeed(ports: 500, workers: 8, newWorkers: 8).problem(limit: 1_024)?.contains("the limit is 1024") == true)
    }

    @Test func waitingConnectionsGetWhatIsLeft() {
        let need = DescriptorNeed(ports: 3, workers: 2, newWorkers: 2)
        #expect([0, need.count, need.count + 1, need.count + 20].map(need.connectionsMax) == [0, 0, 0, 10])
    }
}
