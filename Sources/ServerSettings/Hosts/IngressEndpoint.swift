// How the server recognises the endpoints that the Kubernetes controller names after the hosts of Ingresses. In Kubernetes an exact host
// beats a wildcard, so the route of a wildcard Ingress gives way to the claim of such an endpoint.

internal import PikoBase

/// The endpoint of an Ingress's exact host: `PREFIXingress.HOST`, with or without a tenant.
public struct IngressEndpoint: Equatable, Sendable {
    public let host: String
    /// The whole name of the endpoint that the same controller gives to the wildcard above the host.
    public let wildcard: String

    /// Nil for any other name. `name` is the whole name.
    public init?(_ name: String) {
        let own = name[(name.firstIndex(of: "/") ?? name.startIndex)...]
        guard let dot = own.firstIndex(of: "."), own[..<dot].hasSuffix("ingress") else { return nil }
        host = String(own[dot...].dropFirst())
        guard host.contains("."), !host.hasPrefix("_.") else { return nil }
        wildcard = "\(name[..<dot])._.\(DomainName.parent(host))"
    }
}
