// swift-tools-version: 6.2
// The parser of `script/check mutations`. It is a package of its own, so that nothing else depends on swift-syntax.
// Build it with --scratch-path: the tidy tests read every Swift file below Tests.
import PackageDescription

let package = Package(
    name: "find-sites",
    dependencies: [.package(url: "https://github.com/swiftlang/swift-syntax", exact: "603.0.1")],
    targets: [
        .executableTarget(
            name: "find-sites",
            dependencies: ["SwiftOperators", "SwiftParser", "SwiftSyntax"].map { .product(name: $0, package: "swift-syntax") },
            path: "Sources")
    ]
)
