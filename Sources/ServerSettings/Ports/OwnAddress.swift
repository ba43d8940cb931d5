// The one host name that every bind address accepts.

package import PikoConfig

extension BindAddress {
    /// In a shared setting, it stands for each node's own address.
    package static let ownHost = "this-node"
}
