// Where the traffic for one port of a Service goes. Pure.
//
// Kubernetes balances a cluster IP by connection, and the controller reuses its connections. So HTTP requests go straight to the pods.
// The cluster IP remains for TCP, and for whenever the controller is not sure of the pods.

internal import PikoConfig

/// The addresses of one port of a Service.
struct Destinations {
    /// The most pods that take turns at requests.
    static let podsMax = 256
    /// The most pods of a labelled headless Service. Each has a listener of its own.
    static let listenersMax = 32

    /// The cluster IP or the external name. Nil for a headless Service.
    let serviceAddress: ServiceAddress?
    /// Never empty.
    let addresses: [ServiceAddress]
    /// Whether the Service wants each visitor to keep one of them.
    let isSticky: Bool
    let notices: [Complaint]

    /// `kind` is a value of the annotation `piko/protocol`. `headlessMax` replaces `podsMax` for a headless Service.
    init(
        _ service: ServiceObject, port: ServiceObject.Port, slices: [SliceObject], kind: String, allowsExternal: Bool,
        headlessMax: Int = podsMax
    ) throws(Complaint) {
        let name = service.metadata.key.name
        if !allowsExternal, service.externalName != nil || !service.hasSelector {
            let cause = service.externalName == nil ? "has no selector" : "is of type ExternalName"
            throw Complaint(
                "ExternalService", "Service \(name) \(cause), so it can lead outside the cluster; set allow_external to permit that")
        }
        guard [nil, "pods", "cluster-ip"].contains(service.balanceAnnotation) else {
            throw Complaint("InvalidAnnotation", "the annotation balance of Service \(name) is neither pods nor cluster-ip")
        }
        var notices = service.ignored
        if kind != "tcp", port.needsTLS {
            let message = "port \(port.number) of Service \(name) expects TLS, but gets plain HTTP; use a plain port, or the protocol tcp"
            notices.append(.ignored("ProtocolIgnored", message))
        }
        let scheme = kind == "h2c" || kind == "grpc" ? "h2c://" : ""
        let host = service.externalName ?? service.clusterIP
        let candidates = Self.candidates(slices, of: service, isTCP: kind == "tcp")
        let permitted = candidates.filter { $0.isFromSelector || allowsExternal }
        let advice = "an EndpointSlice that Kubernetes did not make needs allow_external"
        if permitted.count < candidates.count { notices.append(.ignored("SliceIgnored", "Service \(name): \(advice)")) }
        var pods = Self.pods(in: permitted, port: port)
        let limit = host == nil ? headlessMax : Self.podsMax
        if pods.count > limit {
            let outcome = host == nil ? "the rest get no traffic" : "its cluster IP balances connections instead of requests"
            notices.append(.ignored("TooManyPods", "Service \(name) has more than \(limit) ready pods; \(outcome)"))
            pods = host == nil ? Array(pods.prefix(limit)) : []
        }
        if host == nil, pods.isEmpty {
            let message = "headless Service \(name) has no ready pod with port \(port.number)"
            throw Complaint("NoReadyPods", permitted.count < candidates.count ? "\(message); \(advice)" : message)
        }
        let own = host.flatMap { Self.address(scheme + Self.authority($0, port.number)) }
        serviceAddress = own
        isSticky = service.isSticky
        addresses = pods.isEmpty ? [own].compactMap(\.self) : pods.compactMap { Self.address(scheme + $0) }
        self.notices = notices
        if addresses.isEmpty { throw Complaint("InvalidAddress", "Service \(name) has no valid address") }
    }

    private static func candidates(_ slices: [SliceObject], of service: ServiceObject, isTCP: Bool) -> [SliceObject] {
        guard service.externalName == nil else { return [] }
        guard let clusterIP = service.clusterIP else { return slices }
        if isTCP || service.needsClusterIP { return [] }
        // In an outdated slice, an address may already belong to someone else's pod.
        return slices.filter { $0.isCurrent && $0.addressType == (clusterIP.contains(":") ? "IPv6" : "IPv4") }
    }

    private static func pods(in all: [SliceObject], port: ServiceObject.Port) -> [String] {
        var slices = all.filter { !$0.readyAddresses.isEmpty }
        // With two address families, each pod is listed twice.
        if slices.contains(where: { $0.addressType == "IPv4" }) { slices.removeAll { $0.addressType != "IPv4" } }
        let pods = slices.flatMap { slice in
            slice.ports[port.name].map { number in slice.readyAddresses.map { authority($0, number) } } ?? []
        }
        return Set(pods).sorted()
    }

    private static func authority(_ host: String, _ port: UInt16) -> String { "\(host.contains(":") ? "[\(host)]" : host):\(port)" }

    private static func address(_ text: String) -> ServiceAddress? {
        (try? ServiceAddress(settingText: text)).flatMap { $0.unixSocket == nil ? $0 : nil }
    }
}
