// The certificates, keys and authorities of a node's ports. `NodeTLS` reads them and hands them to the workers.

package import PikoBase
package import PikoCrypto

/// What the files of a configuration hold.
package struct NodeCredentials {
    package var ports: [ListenerKind: TLSServerMaterial] = [:]
    /// Of `proxy.ports`, by each entry's first port.
    package var tcpPorts: [UInt16: TLSServerMaterial] = [:]
    /// Towards other nodes; nil: none is spoken to with TLS, or the system has no authorities.
    package var nodes: TLSClientMaterial?

    package init() {}
}
