// swift-tools-version: 6.2
// The package: one C core, small Swift libraries in layers, five programs and a demo service. No dependencies
// beyond the toolchain, OpenSSL and liburing. Which module may import which is written in ARCHITECTURE.md and checked by Tests/TidyTests.
import Foundation
import PackageDescription

/// CI sets PIKO_STRICT=1. Everywhere else, a new warning of a newer compiler or header must not stop the build.
let warningsAreErrors = Context.environment["PIKO_STRICT"] == "1"

/// Whether liburing 2.3 or later is installed. Its header has no version before 2.4, so this looks for a function that came with 2.3.
func isLiburingInstalled() -> Bool {
    ["/usr/local/include/liburing.h", "/usr/include/liburing.h"].lazy
        .compactMap { try? String(contentsOfFile: $0, encoding: .utf8) }
        .first?.contains("io_uring_enter2") ?? false
}

/// PIKO_LIBURING=1 or 0 overrides the search, for cross-builds. Without liburing, the programs use epoll.
let usesLiburing = Context.environment["PIKO_LIBURING"].map { $0 == "1" } ?? isLiburingInstalled()

let cSettings: [CSetting] =
    [.enableWarning("all"), .enableWarning("extra"), .enableWarning("conversion")]
    + (warningsAreErrors ? [.treatAllWarnings(as: .error)] : [])

/// Tests may touch memory through unsafe constructs without marking each of them.
let testSettings: [SwiftSetting] =
    [.enableUpcomingFeature("MemberImportVisibility"), .enableUpcomingFeature("ExistentialAny"), .enableExperimentalFeature("Lifetimes")]
    + (warningsAreErrors ? [.treatAllWarnings(as: .error)] : [])

let swiftSettings: [SwiftSetting] = testSettings + [
    .strictMemorySafety(),
    .enableUpcomingFeature("InternalImportsByDefault"),
    // Keeps the regular expression engine out of the programs. `Text` has the searches that would link it.
    .unsafeFlags(["-Xfrontend", "-disable-implicit-string-processing-module-import"]),
    // Otherwise LLVM optimises each specialised function once for every file that uses it.
    .unsafeFlags(["-Xfrontend", "-enable-single-module-llvm-emission", "-Xfrontend", "-function-sections"], .when(configuration: .release)),
]

/// Modules that do little for each request are compiled for size, which also takes less time.
func settings(_ folder: String) -> [SwiftSetting] {
    let cold = [
        "Documents", "NodeState", "Config", "ServerSettings", "Control", "Fleet", "HelperJobs", "Helpers", "Owners", "CLI", "Supervisor",
        "Kubernetes", "FeatureSeam", "Certificates", "Events",
    ]
    return swiftSettings + (cold.contains(folder) ? [.unsafeFlags(["-Osize"], .when(configuration: .release))] : [])
}

/// The module of a folder. SwiftPM wants target names to be unique across an application and its dependencies, so ours start with Piko.
func module(_ folder: String) -> String { folder == "Piko" ? folder : "Piko" + folder }

func modules(_ folders: [String]) -> [Target.Dependency] { folders.map { .byName(name: module($0)) } }

/// A library of ours, with its own tests beside it.
func library(_ name: String, _ dependencies: [String]) -> Target {
    .target(name: module(name), dependencies: modules(dependencies), path: "Sources/\(name)", swiftSettings: settings(name))
}

/// A library that is compiled with optimisation in debug builds too, because the everyday tests send many bytes through it or simulate
/// hours of a cluster's life. Preconditions stay.
func optimisedLibrary(_ name: String, _ dependencies: [String], path: String? = nil) -> Target {
    .target(
        name: module(name), dependencies: modules(dependencies), path: path ?? "Sources/\(name)",
        swiftSettings: swiftSettings + [.unsafeFlags(["-O"], .when(configuration: .debug))])
}

/// How a release is linked. With the Swift runtime in it: it then runs where there is no Swift, and takes a third less memory than
/// with the runtime's shared libraries. `script/build-edge` asks for a program that has everything in it, OpenSSL and libc as well.
let releaseLinking = Context.environment["PIKO_STATIC"] == "1" ? "-static-executable" : "-static-stdlib"

/// Full RELRO: the loader binds every symbol at the start, and then makes their table read-only.
let hardenedLinking: [String] = ["-Xlinker", "-zrelro", "-Xlinker", "-znow"]

/// Keeps the agent small, because it also runs on small devices.
let agentLinking: [String] = ["-Xlinker", "--icf=safe", "-Xlinker", "--version-script=\(Context.packageDirectory)/Sources/agent-symbols.map"]

/// PIKO_RELOCATIONS=1 lets `perf/layout` move the code of worker and agent. Linux ignores `wxneeded`, which only reserves a program header.
let layoutLinking: [String] =
    Context.environment["PIKO_RELOCATIONS"] == "1"
    ? ["-use-ld=lld"] + ["--emit-relocs", "-znostart-stop-gc", "-zwxneeded"].flatMap { ["-Xlinker", $0] } : []

/// A program: its target is imported by its tests with `@testable`.
func program(_ name: String, _ dependencies: [String], linking: [String] = []) -> Target {
    .executableTarget(
        name: module(name), dependencies: modules(dependencies), path: "Sources/\(name)", swiftSettings: settings(name),
        linkerSettings: [.unsafeFlags([releaseLinking] + hardenedLinking + linking, .when(configuration: .release))])
}

/// The tests of one module.
func tests(_ name: String, _ dependencies: [String], exclude: [String] = []) -> Target {
    .testTarget(name: name, dependencies: modules(dependencies), exclude: exclude, swiftSettings: testSettings)
}

let package = Package(
    name: "piko",
    products: [
        .library(name: "Piko", targets: ["Piko"]),
        .executable(name: "piko", targets: ["PikoCLI"]),
        .executable(name: "piko-supervisor", targets: ["PikoSupervisor"]),
        .executable(name: "piko-worker", targets: ["PikoWorker"]),
        .executable(name: "piko-agent", targets: ["PikoAgentEntry"]),
        .executable(name: "piko-kubernetes", targets: ["PikoKubernetes"]),
        .executable(name: "piko-demo-service", targets: ["PikoDemoService"]),
    ],
    targets: [
        // The kernel's mechanisms, in C.
        .target(
            name: "PikoCIOCore", path: "Sources/CIOCore",
            cSettings: cSettings + [.define("_GNU_SOURCE")] + (usesLiburing ? [.define("CIO_LIBURING")] : []),
            linkerSettings: usesLiburing ? [.linkedLibrary(":liburing.a")] : []),

        // What we use of OpenSSL, in C.
        .target(
            name: "PikoCTLS", path: "Sources/CTLS",
            cSettings: cSettings,
            linkerSettings: [.linkedLibrary("ssl"), .linkedLibrary("crypto")]),

        // The files of the admin port's page, which the compiler takes into the program.
        .target(
            name: "PikoCAssets", path: "Sources/CAssets", exclude: ["page"],
            cSettings: cSettings),

        // Vocabulary.
        library("Text", []),
        library("Base", ["Text"]),
        library("Memory", ["Base", "Text"]),
        library("JSON", ["Base", "Memory", "Text"]),

        // Pure. Bytes, events and the time go in, values come out.
        library("Wire", ["Base", "Memory", "Text"]),
        library("Fleet", ["JSON", "Text"]),
        library("Control", ["Base", "Fleet", "JSON", "Memory", "Text"]),
        library("Config", ["Base", "Text"]),
        library("Migrations", ["Base", "Crypto", "JSON", "Text"]),
        library("ServerSettings", ["Base", "Config", "JSON", "Memory", "Migrations", "Text"]),
        library("NodeState", ["Config", "Crypto", "JSON", "Memory", "Migrations", "Reactor", "ServerSettings", "Text"]),
        library("HelperJobs", ["Base", "Config", "JSON", "ServerSettings", "Text"]),
        library("Documents", ["Base", "Config", "Fleet", "HelperJobs", "JSON", "ServerSettings", "Telemetry", "Text"]),
        library("Telemetry", ["Base", "JSON", "Memory", "Text"]),
        optimisedLibrary("Records", ["Base", "Crypto", "JSON", "Text"]),
        optimisedLibrary("Gossip", ["Base", "Crypto", "Text"]),

        // The edge to the kernel, and the byte channels above it.
        library("Reactor", ["Base", "CIOCore", "Memory", "Text"]),
        library("Crypto", ["Base", "CTLS", "Text"]),
        library("Authentication", ["Base", "Crypto", "JSON", "Memory", "Text"]),
        library("Transport", ["Base", "Crypto", "Memory", "Reactor", "Telemetry", "Text", "Wire"]),
        library("Datagrams", ["Base", "Memory", "Reactor", "Telemetry"]),
        library("Tunnels", ["Base", "Config", "Crypto", "JSON", "Memory", "Reactor", "Telemetry", "Text", "Transport", "Wire"]),
        library(
            "Owners",
            [
                "Authentication", "Base", "Config", "Crypto", "Documents", "Gossip", "JSON", "Migrations", "Reactor", "Records",
                "ServerSettings", "Text",
            ]),
        library(
            "Helpers",
            [
                "Authentication", "Base", "Config", "Crypto", "HelperJobs", "JSON", "Memory", "Reactor", "ServerSettings", "Telemetry",
                "Text", "Transport", "Tunnels", "Wire",
            ]),

        // The supervisor's seam, and the features that see nothing else of it.
        library(
            "FeatureSeam",
            [
                "Base", "Config", "Control", "Crypto", "Documents", "Gossip", "HelperJobs", "JSON", "Memory", "Migrations", "NodeState",
                "Owners", "Reactor", "Records", "ServerSettings", "Telemetry", "Text",
            ]),
        library(
            "Certificates",
            [
                "Base", "Config", "Control", "Crypto", "Documents", "FeatureSeam", "HelperJobs", "JSON", "Memory", "Migrations",
                "NodeState", "Reactor", "Records", "ServerSettings", "Telemetry", "Text",
            ]),
        library(
            "Events",
            [
                "Authentication", "Base", "Control", "Crypto", "Documents", "FeatureSeam", "Fleet", "HelperJobs", "JSON", "Memory",
                "NodeState", "Owners", "Reactor", "Records", "ServerSettings", "Telemetry", "Text",
            ]),

        // The library for applications, and the programs.
        library("Piko", ["Base", "Config", "Memory", "Reactor", "Telemetry", "Text", "Transport", "Tunnels"]),
        program(
            "Supervisor",
            [
                "Authentication", "Base", "Certificates", "Config", "Control", "Crypto", "Documents", "Events", "FeatureSeam", "Fleet",
                "Gossip", "HelperJobs", "JSON", "Memory", "Migrations", "NodeState", "Owners", "Reactor", "Records", "ServerSettings",
                "Telemetry", "Text",
            ]),
        program(
            "Worker",
            [
                "Authentication", "Base", "CAssets", "Config", "Control", "Crypto", "Datagrams", "Documents", "Fleet", "HelperJobs", "JSON",
                "Memory", "Reactor", "ServerSettings", "Telemetry", "Text", "Transport", "Wire",
            ],
            linking: layoutLinking),
        library(
            "Agent",
            [
                "Authentication", "Base", "CAssets", "Config", "Crypto", "Datagrams", "Fleet", "JSON", "Memory", "Reactor", "Telemetry",
                "Text", "Transport", "Tunnels", "Wire",
            ]),
        program("AgentEntry", ["Agent"], linking: agentLinking + layoutLinking),
        program(
            "Kubernetes",
            ["Agent", "Base", "Config", "Crypto", "JSON", "Memory", "Reactor", "Telemetry", "Text", "Transport", "Tunnels", "Wire"],
            linking: agentLinking),
        program(
            "CLI",
            [
                "Authentication", "Base", "Config", "Crypto", "Documents", "Fleet", "HelperJobs", "Helpers", "JSON", "Memory", "Migrations",
                "NodeState", "Owners", "Reactor", "Records", "ServerSettings", "Telemetry", "Text", "Transport", "Tunnels", "Wire",
            ]),
        program("DemoService", ["Base", "Memory", "Reactor", "Wire"]),

        // Tests.
        optimisedLibrary("TestKit", ["Base", "Memory", "Reactor"]),
        tests("TextTests", ["Text"]),
        tests("BaseTests", ["Base"]),
        tests("MemoryTests", ["Base", "Memory", "TestKit"]),
        tests("WireTests", ["Base", "Memory", "TestKit", "Wire"]),
        tests("CryptoTests", ["Crypto", "Text"]),
        tests("AuthenticationTests", ["Authentication", "Base", "Crypto", "JSON", "Memory"], exclude: ["compare_pyjwt"]),
        .executableTarget(name: "PikoTokenVerdicts", dependencies: modules(["Authentication", "JSON", "Telemetry"]), path: "Tests/TokenVerdicts", swiftSettings: testSettings),
        tests("GossipTests", ["Base", "Gossip", "TestKit"]),
        tests("RecordsTests", ["Records", "TestKit"]),
        optimisedLibrary("ClusterSimulator", ["Base", "Gossip", "Records"], path: "Tests/ClusterSimulator"),
        .executableTarget(
            name: "PikoSimulate", dependencies: modules(["Base", "ClusterSimulator", "Gossip"]), path: "Tests/Simulate", swiftSettings: testSettings),
        tests("SimulationTests", ["Base", "ClusterSimulator", "Gossip", "TestKit"]),
        tests("ControlTests", ["Base", "Control", "Fleet", "JSON", "Memory"]),
        tests("ConfigTests", ["Base", "CLI", "Config", "NodeState", "ServerSettings"], exclude: ["compare_pyyaml"]),
        tests(
            "CLITests",
            [
                "Base", "CLI", "Config", "Crypto", "Documents", "Fleet", "HelperJobs", "Helpers", "JSON", "Memory", "NodeState", "Reactor",
                "ServerSettings", "Telemetry", "Text",
            ]),
        .executableTarget(name: "PikoYAMLDump", dependencies: modules(["Config"]), path: "Tests/YAMLDump", swiftSettings: testSettings),
        tests("TelemetryTests", ["Base", "JSON", "Memory", "Telemetry"]),
        tests("ReactorTests", ["Base", "Memory", "Reactor", "TestKit"]),
        tests("DatagramsTests", ["Base", "Datagrams", "Memory", "Reactor", "Telemetry", "TestKit"]),
        tests("TransportTests", ["Base", "Crypto", "Memory", "Reactor", "TestKit", "Transport", "Wire"]),
        tests(
            "SupervisorTests",
            [
                "Agent", "Authentication", "Base", "Certificates", "Config", "Control", "Crypto", "Documents", "Events", "FeatureSeam",
                "Fleet", "Gossip", "HelperJobs", "JSON", "Memory", "Migrations", "NodeState", "Owners", "Reactor", "Records",
                "ServerSettings", "Supervisor", "Telemetry", "TestKit", "Text",
            ]),
        tests(
            "WorkerTests",
            [
                "Authentication", "Base", "Config", "Control", "Crypto", "JSON", "Memory", "Reactor", "ServerSettings", "Telemetry",
                "TestKit", "Transport", "Wire", "Worker",
            ]),
        tests(
            "AgentTests",
            [
                "Agent", "Authentication", "Base", "Config", "Fleet", "Memory", "Reactor", "Telemetry", "TestKit", "Transport", "Tunnels",
                "Wire",
            ]),
        tests("KubernetesTests", ["Agent", "Base", "Config", "Kubernetes", "ServerSettings", "Telemetry", "Wire"]),
        .systemLibrary(name: "PikoCMalloc", path: "Tests/CMalloc"),
        .executableTarget(name: "PikoLibraryDriver", dependencies: ["Piko", "PikoCMalloc"], path: "Tests/LibraryDriver", swiftSettings: testSettings),
        tests("DemoServiceTests", ["DemoService", "Memory"]),
        tests("TidyTests", []),
    ],
    swiftLanguageModes: [.v6],
    cLanguageStandard: .gnu11
)

// PIKO_TESTS=WireTests,LibraryDriver keeps only these folders of Tests, and what they need. If it is empty, only the products are built.
if let folders = Context.environment["PIKO_TESTS"]?.split(separator: ",").map(String.init) {
    var needed = Set(folders + folders.map(module) + package.products.flatMap { ($0 as? Product.Executable)?.targets ?? [$0.name] })
    for _ in package.targets {
        for case .byNameItem(let name, _) in package.targets.filter({ needed.contains($0.name) }).flatMap(\.dependencies) { needed.insert(name) }
    }
    package.targets.removeAll { !needed.contains($0.name) }
}
