// The room for the records of devices.

import Testing

@testable import PikoSupervisor

struct DeviceSharesTests {
    @Test(arguments: [DeviceShares.Room(count: 100, bytes: 1_000_000), DeviceShares.Room(count: 1_000_000, bytes: 1_000)])
    func eachTenantLeavesHalfOfWhatItFinds(free: DeviceShares.Room) {
        var shares = DeviceShares(free: free, stored: [])
        let taken = ["acme/pump", "beta/pump", "pump"].map { key in
            (0..<200).count { _ in shares.take(DeviceShares.Room(count: 1, bytes: 10), for: key) }
        }
        #expect(taken == [50, 25, 25])
    }

    @Test func aFullTenantCanStillChangeItsDevices() {
        var shares = DeviceShares(free: DeviceShares.Room(count: 1, bytes: 1_000), stored: [("acme/pump", 10)])
        let verdicts = [1, 0].map { shares.take(DeviceShares.Room(count: $0, bytes: 10), for: "acme/pump") }
        #expect(verdicts == [false, true])
    }

    @Test(arguments: [DeviceShares.Room(count: 60, bytes: 1_000_000), DeviceShares.Room(count: 1_000_000, bytes: 600)])
    func storedDevicesCountTowardsTheirOwnTenantsShare(free: DeviceShares.Room) {
        let stored = (0..<40).map { (key: "acme/pump-\($0)", bytes: 10) }
        let taken = ["acme/pump", "beta/pump", "pump"].map { key in
            var shares = DeviceShares(free: free, stored: stored)
            return (0..<200).count { _ in shares.take(DeviceShares.Room(count: 1, bytes: 10), for: key) }
        }
        #expect(taken == [10, 30, 60])
    }
}
