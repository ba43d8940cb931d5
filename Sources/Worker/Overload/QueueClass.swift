// Those among whom an overloaded worker divides its CPU time and memory.

import PikoServerSettings

/// Each class gets an equal share. Strangers can't invent classes.
enum QueueClass: Hashable {
    case owner(OwnerName)
    /// An endpoint of the operator. Many servers have no other owner.
    case endpoint(String)
    /// One of `proxy.ports`.
    case port(UInt16)
    case agents
    case nodes
    /// The admin host, and the checks of a CA.
    case server
    case unknown
}

extension QueueClass {
    /// The class of an endpoint's visitors.
    init(endpoint name: String?, _ port: ProxyPort) {
        guard let name else {
            self = .unknown
            return
        }
        let owner = port.hosts.places.map.owner(ofEndpoint: name)
        switch owner {
        case .user, .fleet: self = .owner(owner)
        case .tenant(let id): self = port.authentications.tenants.named(id) == nil ? .unknown : .owner(owner)
        case .operator: self = port.routes.known(name)?.isKnownServed == true ? .endpoint(name) : .unknown
        }
    }
}
