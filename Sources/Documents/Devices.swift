// Devices and other agents: what one node knows, how the views of several nodes merge, and what users see.

package import PikoFleet
package import PikoJSON

/// Names and values, in the device's order.
package struct Labels: FieldValue {
    package var json = JSONValue.object([])

    package init() {}

    package init(json: JSONValue, for field: Field) { self.json = .object(json.allMembers) }

    package var pairs: [(name: String, value: String)] { json.allMembers.map { ($0.name, $0.value.string ?? "") } }

    package subscript(name: String) -> String? { json[name]?.string }

    package static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue {
        Schemas.type("object", ["additionalProperties": Schemas.type("string")])
    }
}

package enum DeviceState: String, FieldWord {
    case online, offline, duplicate, revoked

    package init(isOnline: Bool, isDuplicate: Bool, isRevoked: Bool) {
        self = isDuplicate ? .duplicate : isOnline ? .online : isRevoked ? .revoked : .offline
    }
}

/// An entry of a node's inventory.
package struct DeviceView: Document {
    /// The node that has the device, or had it last.
    package var node = ""
    package var name = ""
    package var tenant: String?
    package var alias: String?
    package var isEnrolled = false
    package var isOnline = false
    package var isRevoked: Bool?
    package var lastSeen: UInt64 = 0
    package var version = ""
    package var host = ""
    package var address = ""
    package var config = ""
    package var tokenID: String?
    package var tokenExpiry: UInt64?
    package var instances: [String] = []
    package var endpoints: [String] = []
    package var labels = Labels()
    package var allows: [String]?
    package var lastOrder: JSONValue?
    package var isUnsaved: Bool?
    private var update: JSONValue?

    package static let unsavedAdvice = "once enrolment has stopped, a restart locks such a device out; make its state_dir writable first"

    package init() {}

    package init(_ json: JSONValue, node: String) {
        self.init(json)
        self.node = node
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("name", &name)
        fields.optional("tenant", &tenant)
        fields.optional("alias", &alias)
        fields.map("enrolled", &isEnrolled)
        fields.map("online", &isOnline)
        fields.optional("revoked", &isRevoked)
        fields.map("last_seen", &lastSeen, "In seconds since 1970.")
        fields.map("version", &version)
        fields.map("host", &host)
        fields.map("address", &address)
        fields.map("config", &config)
        fields.optional("jti", &tokenID)
        fields.map("expires", &tokenExpiry, "In seconds since 1970.")
        fields.map("instances", &instances, "The agent processes that run as this device.")
        fields.map("endpoints", &endpoints)
        fields.map("labels", &labels)
        fields.optional("allows", &allows, "The orders that it takes.")
        fields.map("order", &lastOrder)
        fields.optional("unsaved", &isUnsaved, "True if the device could not save its identity.")
        fields.optional("update", &update)
    }

    /// Nil if the device has never had an update.
    package var updateReport: UpdateReport? { update.map(UpdateReport.init(json:)) }

    /// TENANT/NAME, or NAME.
    package var key: String { tenant.map { "\($0)/\(name)" } ?? name }
    package var state: DeviceState { DeviceState(isOnline: isOnline, isDuplicate: instances.count > 1, isRevoked: isRevoked == true) }

    /// Prefers a node that has the device now, and then the latest news.
    package mutating func merge(_ other: DeviceView) {
        let before = self
        let isBetter = other.isOnline == isOnline ? other.lastSeen > lastSeen : other.isOnline
        if isBetter { self = other }
        isRevoked = before.isRevoked ?? other.isRevoked
        alias = alias ?? before.alias ?? other.alias
        guard before.isOnline, other.isOnline else { return }
        // Two commands must meet at one node, which then decides between their orders.
        node = [before, other].filter { !$0.instances.isEmpty }.map(\.node).min() ?? node
        instances = Set(before.instances + other.instances).sorted()
        endpoints = Set(before.endpoints + other.endpoints).sorted()
    }
}

package struct DeviceDocument: Document {
    package var view = DeviceView()
    package var state = DeviceState.offline
    package var lastSeen: DateTime?
    package var tokenExpires: DateTime?
    package var update: DeviceUpdate?

    package init() {}

    package init(view: DeviceView) {
        self.view = view
        self.view.endpoints.sort()
        state = view.state
        update = view.updateReport.map(DeviceUpdate.init(report:))
        lastSeen = view.isOnline ? nil : DateTime(unixSeconds: view.lastSeen)
        tokenExpires = view.tokenExpiry.map(DateTime.init(unixSeconds:))
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("name", &view.name)
        fields.map("tenant", &view.tenant)
        fields.map("alias", &view.alias, "Paths take it in place of the name.")
        fields.map("state", &state)
        fields.map("enrolled", &view.isEnrolled)
        fields.map("last_seen", &lastSeen, "Null while it is online.")
        fields.map("node", &view.node, "The node that has it, or had it last.")
        fields.map("version", &view.version)
        fields.map("update", &update, "Null if it has never had an update.")
        fields.map("host", &view.host)
        fields.map("address", &view.address)
        fields.map("config", &view.config, "A digest of its configuration.")
        fields.map("token_expires", &tokenExpires)
        fields.map("endpoints", &view.endpoints)
        fields.map("labels", &view.labels)
    }
}

/// An order for the devices that are connected to one node.
package struct DeviceOrder: RequestDocument {
    package var node: String?
    /// A `FleetOrder`.
    package var order: JSONValue?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.optional("node", &node, "The node that has the devices. By default, the one that gets this request.")
        fields.optional("order", &order, "An object with action, id and devices, as piko fleet makes it.")
        fields.require(order != nil, field: "order", "is missing")
    }
}

package struct DeviceOrderAnswer: Document {
    package var reached: [String] = []
    package var replaced: [String] = []

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("reached", &reached, "The devices that were sent the order. Each reports its result later.")
        fields.map("replaced", &replaced, "The devices that were not, because they have had a later update or revert.")
    }
}
