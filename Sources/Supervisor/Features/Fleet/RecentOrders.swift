// The last updates and reverts that this node has taken for each device. Commands repeat their orders, so without it two of them would
// take a device from each other in turn. The later one wins. Pure.

import PikoBase

/// Remembers a few orders for each device, the current one last.
struct RecentOrders {
    struct Order: Equatable {
        let id: String
        let action: String
        let author: String
        /// Empty for a revert.
        let version: String
    }

    private struct Entry {
        let order: Order
        var wasSent = false
        var hasEnded = false
    }

    private var devices: [String: (entries: [Entry], lastUse: Instant)] = [:]
    private var nextCleaning = Instant(nanoseconds: 0)

    private static let ordersMax = 4
    /// A running command repeats its order every few seconds.
    private static let keptTime = Duration.seconds(3_600)

    /// Makes a new order the current one. Returns false for a repeat of an earlier one.
    mutating func admit(_ order: Order, for device: String, at now: Instant) -> Bool {
        forgetOldOrders(at: now)
        var entries = devices[device]?.entries ?? []
        if !entries.contains(where: { $0.order.id == order.id }) {
            entries = entries.suffix(Self.ordersMax - 1) + [Entry(order: order)]
        }
        devices[device] = (entries, now)
        return entries.last?.order.id == order.id
    }

    /// Notes that the current order has left for the device. Returns true the first time.
    mutating func noteSent(to device: String) -> Bool {
        guard let last = devices[device]?.entries.indices.last, devices[device]?.entries[last].wasSent == false else { return false }
        devices[device]?.entries[last].wasSent = true
        return true
    }

    /// Returns the order, once, if this node has sent it.
    mutating func end(_ id: String, at device: String) -> Order? {
        guard let index = devices[device]?.entries.firstIndex(where: { $0.order.id == id && $0.wasSent && !$0.hasEnded }) else {
            return nil
        }
        devices[device]?.entries[index].hasEnded = true
        return devices[device]?.entries[index].order
    }

    private mutating func forgetOldOrders(at now: Instant) {
        guard now >= nextCleaning else { return }
        nextCleaning = now + Self.keptTime
        devices = devices.filter { now - $0.value.lastUse < Self.keptTime }
    }
}
