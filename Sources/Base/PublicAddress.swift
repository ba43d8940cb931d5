// Which addresses belong to the internet. A stranger's URL must not lead into a server's or a device's own network.

extension IPAddress {
    private static let unicast = AddressBlocks(checked: ["0.0.0.0/0", "2000::/3"])
    /// Private, local, documentation and multicast addresses, and the IPv6 blocks that embed IPv4 addresses.
    private static let special = AddressBlocks(checked: [
        "0.0.0.0/8", "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.0.0.0/24", "192.0.2.0/24",
        "192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "224.0.0.0/3", "2001::/23", "2001:db8::/32", "2002::/16",
    ])

    package var isPublic: Bool { Self.unicast.contains(self) && !Self.special.contains(self) }
}
