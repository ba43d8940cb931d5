// Divides the room for the records of devices, so that no tenant can use it up (rule 7 of docs/access.md). Does no I/O.

/// A tenant may use as much as remains free. The operator's own devices may fill the room.
struct DeviceShares {
    struct Room {
        var count = 0
        var bytes = 0
    }

    var free: Room
    private var used: [Substring: Room] = [:]

    init(free: Room, stored: [(key: String, bytes: Int)]) {
        self.free = free
        for (key, bytes) in stored { note(key, Room(count: 1, bytes: bytes)) }
    }

    /// Returns false if the device's record may not grow by that much.
    mutating func take(_ growth: Room, for key: String) -> Bool {
        let tenant = DeviceOwners.tenant(of: key)
        let own = tenant.isEmpty ? Room() : used[tenant, default: Room()]
        guard growth.count == 0 || own.count < free.count, growth.bytes <= 0 || own.bytes < free.bytes else { return false }
        note(key, growth)
        free.count -= growth.count
        free.bytes -= growth.bytes
        return true
    }

    private mutating func note(_ key: String, _ growth: Room) {
        let tenant = DeviceOwners.tenant(of: key)
        let before = used[tenant, default: Room()]
        used[tenant] = Room(count: before.count + growth.count, bytes: before.bytes + growth.bytes)
    }
}
