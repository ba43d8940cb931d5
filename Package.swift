// swift-tools-version: 6.2
// The package: one C core, small Swift libraries in layers, five programs and a demo service. No dependencies
// beyond the toolchain and OpenSSL (io_uring is used through the bare system calls). Which module may import which is written in
// ARCHITECTURE.md and checked by Tests/TidyTests.
import PackageDescription

/// Flags for every Swift target: strict, and a warning is an error.
let swiftSettings: [SwiftSetting] = [
    .strictMemorySafety(),
    .treatAllWarnings(as: .error),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("ExistentialAny"),
    .enableExperimentalFeature("Lifetimes"),
    // Keeps the regular expression engine out of the programs. `Text` has the searches that would link it.
    .unsafeFlags(["-Xfrontend", "-disable-implicit-string-processing-module-import"]),
    // Otherwise LLVM optimises each specialised function once for every file that uses it.
    .unsafeFlags(["-Xfrontend", "-enable-single-module-llvm-emission", "-Xfrontend", "-function-sections"], .when(configuration: .release)),
]

/// Modules that do little for each request are compiled for size, which also takes less time.
func settings(_ folder: String) -> [SwiftSetting] {
    let cold = ["NodeState", "Config", "ServerSettings", "Control", "Fleet", "HelperJobs", "Helpers", "Owners", "CLI", "Supervisor", "Kubernetes"]
    return swiftSettings + (cold.contains(folder) ? [.unsafeFlags(["-Osize"], .when(configuration: .release))] : [])
}

/// Tests are as strict, but may touch memory through unsafe constructs without marking each of them.
let testSettings: [SwiftSetting] = [
    .treatAllWarnings(as: .error),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("ExistentialAny"),
    .enableExperimentalFeature("Lifetimes"),
]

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

/// Keeps the agent small, because it also runs on small devices.
let agentLinking: [String] = ["-Xlinker", "--icf=safe", "-Xlinker", "--version-script=\(Context.packageDirectory)/Sources/agent-symbols.map"]

/// Sends the most frequent calls to Swift's runtime to `swift_runtime.c`, in the programs that carry requests.
let runtimeCalls = ["retain", "release", "retain_n", "release_n", "bridgeObjectRetain", "bridgeObjectRelease", "beginAccess", "endAccess"]
let runtimeLinking = runtimeCalls.flatMap { ["-Xlinker", "--wrap=swift_\($0)", "-Xlinker", "--undefined=swift_\($0)"] }

/// A program: its target is imported by its tests with `@testable`.
func program(_ name: String, _ dependencies: [String], linking: [String] = []) -> Target {
    .executableTarget(
        name: module(name), dependencies: modules(dependencies), path: "Sources/\(name)", swiftSettings: settings(name),
        linkerSettings: [.unsafeFlags([releaseLinking] + linking, .when(configuration: .release))])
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
        // Layer 0: the kernel's mechanisms, in C.
        .target(
            name: "PikoCIOCore", path: "Sources/CIOCore",
            cSettings: [
                .define("_GNU_SOURCE"),
                .enableWarning("all"), .enableWarning("extra"), .enableWarning("conversion"),
                .treatAllWarnings(as: .error),
            ]),

        // Layer 0: what we use of OpenSSL, in C.
        .target(
            name: "PikoCTLS", path: "Sources/CTLS",
            cSettings: [
                .enableWarning("all"), .enableWarning("extra"), .enableWarning("conversion"),
                .treatAllWarnings(as: .error),
            ],
            linkerSettings: [.linkedLibrary("ssl"), .linkedLibrary("crypto")]),

        // Layer 0: the files of the admin port's page, which the compiler takes into the program.
        .target(
            name: "PikoCAssets", path: "Sources/CAssets", exclude: ["page"],
            cSettings: [.enableWarning("all"), .enableWarning("extra"), .enableWarning("conversion"), .treatAllWarnings(as: .error)]),

        // Layer 1: vocabulary.
        library("Text", []),
        library("Base", ["Text"]),
        library("Memory", ["Base"]),
        library("JSON", ["Memory", "Base"]),

        // Layer 2: pure. Bytes, events and the time go in, values come out.
        library("Wire", ["Base", "Memory"]),
        library("Fleet", ["JSON"]),
        library("Control", ["Fleet", "Base", "Memory"]),
        library("Config", ["Base"]),
        library("ServerSettings", ["Config", "JSON", "Memory", "Base"]),
        library("NodeState", ["ServerSettings", "Config", "Reactor", "Crypto", "JSON", "Memory", "Base"]),
        library("HelperJobs", ["ServerSettings", "Config", "JSON", "Base"]),
        library("Telemetry", ["JSON", "Base", "Memory"]),
        optimisedLibrary("Records", ["Crypto", "JSON", "Base"]),
        optimisedLibrary("Gossip", ["Crypto", "Base"]),

        // Layer 3: the edge to the kernel, and the byte channels above it.
        library("Reactor", ["CIOCore", "Base", "Memory"]),
        library("Crypto", ["CTLS", "Base"]),
        library("Authentication", ["Crypto", "JSON", "Memory", "Base"]),
        library("Transport", ["Reactor", "Wire", "Crypto", "Telemetry", "Base", "Memory"]),
        library("Datagrams", ["Reactor", "Telemetry", "Memory", "Base"]),
        library("Tunnels", ["Transport", "Reactor", "Wire", "Crypto", "Config", "Telemetry", "Memory", "Base"]),
        library("Owners", ["Records", "Gossip", "ServerSettings", "Authentication", "Reactor"]),
        library("Helpers", ["HelperJobs", "Tunnels", "Authentication"]),

        // Layer 4: the library for applications, and the programs.
        library("Piko", ["Tunnels", "Transport", "Reactor", "Config", "Telemetry", "Memory", "Base"]),
        program("Supervisor", ["NodeState", "Owners", "Records", "HelperJobs", "Reactor", "Gossip", "Authentication", "Crypto", "Control", "Config", "Telemetry", "Memory", "Base"]),
        program("Worker", ["Datagrams", "HelperJobs", "CAssets", "Transport", "Reactor", "Wire", "Control", "Authentication", "Crypto", "Config", "Telemetry", "Memory", "Base"], linking: runtimeLinking),
        library("Agent", ["Datagrams", "Fleet", "CAssets", "Tunnels", "Transport", "Authentication", "Reactor", "Wire", "Crypto", "Config", "Telemetry", "Memory", "Base"]),
        program("AgentEntry", ["Agent"], linking: agentLinking + runtimeLinking),
        program("Kubernetes", ["Agent", "Tunnels", "Transport", "Reactor", "Wire", "Crypto", "Config", "Telemetry", "Memory", "Base"], linking: agentLinking + runtimeLinking),
        program("CLI", ["NodeState", "Owners", "Records", "Fleet", "Helpers", "Transport", "Authentication", "Reactor", "Wire", "Crypto", "Config", "Telemetry", "Memory", "Base"]),
        program("DemoService", ["Reactor", "Wire", "Memory", "Base"]),

        // Layer 5: tests.
        optimisedLibrary("TestKit", ["Reactor", "Wire", "Control", "Memory", "Base"]),
        tests("TextTests", ["Text"]),
        tests("BaseTests", ["Base"]),
        tests("MemoryTests", ["Memory", "Base"]),
        tests("WireTests", ["Wire", "TestKit", "Memory", "Base"]),
        tests("CryptoTests", ["Crypto", "Base"]),
        tests("AuthenticationTests", ["Authentication", "Crypto", "Telemetry", "Memory", "Base"], exclude: ["compare_pyjwt"]),
        .executableTarget(name: "PikoTokenVerdicts", dependencies: modules(["Authentication", "Crypto", "Telemetry", "Memory", "Base"]), path: "Tests/TokenVerdicts", swiftSettings: testSettings),
        tests("GossipTests", ["Gossip", "Base"]),
        tests("RecordsTests", ["Records", "TestKit"]),
        optimisedLibrary("ClusterSimulator", ["Records", "Gossip", "Base"], path: "Tests/ClusterSimulator"),
        .executableTarget(
            name: "PikoSimulate", dependencies: modules(["ClusterSimulator", "Gossip", "Base"]), path: "Tests/Simulate", swiftSettings: testSettings),
        tests("SimulationTests", ["ClusterSimulator"]),
        tests("ControlTests", ["Control", "Memory", "Base"]),
        tests("ConfigTests", ["CLI", "ServerSettings", "Config", "Base"], exclude: ["compare_pyyaml"]),
        tests("CLITests", ["CLI", "Config", "Telemetry", "Memory", "Base"]),
        .executableTarget(name: "PikoYAMLDump", dependencies: modules(["Config"]), path: "Tests/YAMLDump", swiftSettings: testSettings),
        tests("TelemetryTests", ["Telemetry", "Memory", "Base"]),
        tests("ReactorTests", ["Reactor", "CIOCore", "TestKit", "Memory", "Base"]),
        tests("DatagramsTests", ["Datagrams", "TestKit"]),
        tests("TransportTests", ["Transport", "Reactor", "Wire", "Crypto", "TestKit", "Memory", "Base"]),
        tests("SupervisorTests", ["Supervisor", "Gossip", "Authentication", "Control", "Config", "Telemetry", "Reactor", "TestKit", "Memory", "Base"]),
        tests(
            "WorkerTests",
            ["Worker", "Transport", "Reactor", "Wire", "Control", "Authentication", "Crypto", "Config", "Telemetry", "TestKit", "Memory", "Base"]),
        tests("AgentTests", ["Agent", "Tunnels", "Transport", "Reactor", "Wire", "Config", "Telemetry", "TestKit", "Memory", "Base"]),
        tests("KubernetesTests", ["Kubernetes", "Agent", "Wire", "ServerSettings", "Config", "Telemetry", "Base"]),
        .systemLibrary(name: "PikoCMalloc", path: "Tests/CMalloc"),
        .executableTarget(name: "PikoLibraryDriver", dependencies: ["Piko", "PikoCMalloc"], path: "Tests/LibraryDriver", swiftSettings: testSettings),
        tests("DemoServiceTests", ["DemoService", "Reactor", "Memory", "Base"]),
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
