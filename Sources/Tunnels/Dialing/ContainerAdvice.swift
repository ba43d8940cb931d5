// Explains why an agent in a container finds nothing at localhost.

internal import PikoConfig
internal import PikoReactor

package enum ContainerAdvice {
    private static let isInside = Container.isInside

    /// For a failed connection to `target`, a host and port or a URL. Nil outside a container, and for other addresses.
    package static func hint(for target: String) -> String? {
        guard isInside, let address = try? ServiceAddress(settingText: target) else { return nil }
        guard address.unixSocket == nil, AddressText.isLoopback(address.host) else { return nil }
        return "start the service, or name its container: without --network host, \(address.host) is the container itself"
    }
}
