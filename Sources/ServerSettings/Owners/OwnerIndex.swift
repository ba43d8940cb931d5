// The owners of one source, such as the configuration or the records, indexed by what they hold. It decides nothing; `OwnerMap` does.

import PikoBase

/// A change costs time only for the owner that it concerns.
public struct OwnerIndex: Sendable {
    private(set) var owners: [OwnerName: Owner] = [:]
    private var holdings: [String: [Holding]] = [:]
    /// The tree of names: for each domain, the names one label below it that lead to a holding.
    private var children: [String: Set<String>] = [:]
    private var singlePorts: [UInt16: [OwnerName]] = [:]
    private var ranges: [(ports: ClosedRange<UInt16>, owner: OwnerName)] = []

    public init() {}

    public func contains(_ name: OwnerName) -> Bool { owners[name] != nil }

    subscript(name: String) -> [Holding] { holdings[name] ?? [] }

    func names(in domain: String) -> Set<String> { children[domain] ?? [] }

    /// The oldest first.
    func owners(ofPort port: UInt16) -> [OwnerName] {
        oldestFirst((singlePorts[port] ?? []) + ranges.filter { $0.ports.contains(port) }.map(\.owner))
    }

    func oldestFirst(_ names: [OwnerName]) -> [OwnerName] {
        names.sorted { (owners[$0]?.created ?? .max, $0) < (owners[$1]?.created ?? .max, $1) }
    }

    /// The lowest port in these ranges that is granted by itself.
    func firstSinglePort(in wanted: [ClosedRange<UInt16>]) -> UInt16? {
        singlePorts.isEmpty ? nil : wanted.joined().first { singlePorts[$0] != nil }
    }

    /// Adds the owner, or replaces the one of its name.
    public mutating func insert(_ owner: Owner) {
        remove(owner.name)
        owners[owner.name] = owner
        for holding in owner.hosts { add(holding) }
        for ports in owner.ports {
            if ports.count == 1 {
                singlePorts[ports.lowerBound, default: []].append(owner.name)
            } else {
                ranges.append((ports, owner.name))
            }
        }
    }

    public mutating func remove(_ name: OwnerName) {
        guard let owner = owners.removeValue(forKey: name) else { return }
        for holding in owner.hosts { removeHoldings(named: holding.name, of: name) }
        if !owner.ports.isEmpty { ranges.removeAll { $0.owner == name } }
        for port in owner.ports.map(\.lowerBound) {
            singlePorts[port]?.removeAll { $0 == name }
            if singlePorts[port]?.isEmpty == true { singlePorts[port] = nil }
        }
    }

    /// Nil ends the claim.
    public mutating func setClaim(of host: String, to endpoint: String?) {
        removeHoldings(named: host, of: .operator)
        if let endpoint { add(Holding(claim: host, by: endpoint)) }
    }

    mutating func add(_ holding: Holding) {
        holdings[holding.name, default: []].append(holding)
        var name = holding.name
        while !name.isEmpty {
            let parent = DomainName.parent(name)
            let isLinked = children[parent] != nil
            children[parent, default: []].insert(name)
            if isLinked { return }
            name = parent
        }
    }

    private mutating func removeHoldings(named first: String, of owner: OwnerName) {
        holdings[first]?.removeAll { $0.owner == owner }
        guard holdings[first]?.isEmpty == true else { return }
        holdings[first] = nil
        var name = first
        while !name.isEmpty, holdings[name] == nil, children[name] == nil {
            let parent = DomainName.parent(name)
            children[parent]?.remove(name)
            if children[parent]?.isEmpty == true { children[parent] = nil }
            name = parent
        }
    }
}
