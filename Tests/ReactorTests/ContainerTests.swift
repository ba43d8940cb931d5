// Which folders outlast a container.

import Testing

@testable import PikoReactor

@Suite struct ContainerTests {
    private static let mounts = """
        overlay / overlay rw 0 0
        /dev/sda1 /var/lib/piko ext4 rw 0 0
        tmpfs /var/lib/piko/scratch tmpfs rw 0 0
        /dev/sda1 /my\\040data ext4 rw 0 0
        damaged
        """

    @Test(arguments: ["/var/lib/piko", "/var/lib/piko/node", "/my data"])
    func aVolumeKeepsItsFolders(path: String) {
        #expect(Container.isOnVolume(path, mounts: Self.mounts))
    }

    @Test(arguments: ["/", "/var/lib", "/var/lib/piko-2", "/var/lib/piko/scratch/node"])
    func otherFoldersEndWithTheContainer(path: String) {
        #expect(!Container.isOnVolume(path, mounts: Self.mounts))
    }
}
