// swift-tools-version: 6.2
// Examples for the Swift library. They use this checkout, or a tagged repository if PIKO_REPOSITORY holds its URL.
import PackageDescription

let piko: Target.Dependency = .product(name: "Piko", package: "piko")

let package: Package = Package(
    name: "piko-examples",
    dependencies: [
        Context.environment["PIKO_REPOSITORY"].map { .package(url: $0, from: "0.13.0") } ?? .package(name: "piko", path: "../../.."),
        .package(url: "https://github.com/apple/swift-crypto.git", from: "4.0.0"),
        .package(url: "https://github.com/apple/swift-nio.git", from: "2.80.0"),
        .package(url: "https://github.com/hummingbird-project/hummingbird.git", from: "2.0.0"),
    ],
    targets: [
        .executableTarget(name: "EchoService", dependencies: [piko]),
        .executableTarget(name: "EchoClient", dependencies: [piko]),
        .executableTarget(name: "HummingbirdService", dependencies: [piko, .product(name: "Hummingbird", package: "hummingbird")]),
        .executableTarget(
            name: "NIOService",
            dependencies: [
                piko, .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "Crypto", package: "swift-crypto"),
            ]),
    ]
)
