// An application that uses only the library's public interface, for Tests/SystemTests/test_client_swift_library.py and perf/sdk.
//
//     PikoLibraryDriver COMMAND endpoint=NAME urls=URL,URL [SETTING=VALUE ...]
//
// It logs JSON lines to stderr. The line "cancel" on stdin cancels the command. The process then stays until stdin ends, so that tests can
// look for leftovers; with exit=1 it exits as soon as the command is done. Any other line logs the heap's size.

import Foundation
import Piko
import PikoCMalloc

let options: [String: String] = Dictionary(
    uniqueKeysWithValues: CommandLine.arguments.dropFirst(2).map {
        (String($0.prefix { $0 != "=" }), String($0.drop { $0 != "=" }.dropFirst()))
    })
let endpoint: String = options["endpoint"] ?? ""

func number(_ name: String) -> Int? { options[name].flatMap { Int($0) } }

func log(_ message: String, _ fields: [String: String] = [:]) {
    let line: Data? = try? JSONEncoder().encode(fields.merging(["msg": message]) { $1 })
    FileHandle.standardError.write((line ?? Data()) + [10])
}

/// The name of an enum's case.
func caseName(_ value: Any) -> String {
    if value as? PikoError == .cancelled { return "cancelled" }
    return Mirror(reflecting: value).children.first?.label ?? "\(value)"
}

@main
enum Driver {
    static func main() {
        let piko: PikoClient = PikoClient(configuration())
        Task.detached { [events = piko.events] in
            for await event in events { log(caseName(event.kind), ["text": "\(event.kind)"]) }
        }
        let command: Task<Void, Never> = Task.detached {
            do {
                try await run(piko)
                log("done", ["result": "ok"])
            } catch {
                log("done", ["result": caseName(error), "text": "\(error)"])
            }
            if options["exit"] != nil { _exit(0) }
        }
        while let line = readLine() {
            if line == "cancel" { command.cancel() } else { log("heap", ["bytes": "\(heapBytes())"]) }
        }
    }

    private static func run(_ piko: PikoClient) async throws {
        switch CommandLine.arguments[1] {
        case "serve": try await piko.serve(endpoint, handler: handle)
        case "claim":
            let offer = PikoOffer(kind: .tcp, port: number("port").map { .number(UInt16($0)) })
            try await piko.serve(endpoint, offer: offer, handler: handle)
        case "listen":
            try await piko.withListener(on: endpoint) { listener in
                await withDiscardingTaskGroup { group in
                    for await connection in listener {
                        group.addTask { if options["drop"] == nil { try? await connection.use { try await handle($0) } } }
                    }
                }
            }
        case "never-accept": try await piko.withListener(on: endpoint) { _ in try await Task.sleep(for: .seconds(600)) }
        case "forward":
            try await piko.forward(
                endpoint, to: options["socket"].map { .unixSocket($0) } ?? .tcp(host: "127.0.0.1", port: number("port") ?? 0))
        case "connect": try await piko.withConnection(to: endpoint) { try await handle($0) }
        case "load": try await load(piko)
        default: log("configuration", ["text": "\(piko.configuration)"])
        }
    }

    private static func configuration() -> PikoConfiguration {
        var configuration: PikoConfiguration = PikoConfiguration(urls: (options["urls"] ?? "").split(separator: ",").map(String.init))
        configuration.token = options["token"].map { .value($0) } ?? options["token_file"].map { .file($0) }
        configuration.tenant = options["tenant"]
        configuration.redundancy = number("redundancy") ?? 1
        configuration.transport = options["transport"].flatMap { .init(rawValue: $0) } ?? .auto
        configuration.tls = .init(rootCAsFile: options["root_cas"], certificateFile: options["cert"], keyFile: options["key"])
        configuration.tls.serverName = options["server_name"]
        configuration.keepAlive = .seconds(number("keep_alive") ?? 30)
        configuration.httpProxy = options["proxy"].map { .url($0) } ?? .disabled
        configuration.timeout = .milliseconds(number("timeout") ?? 600_000)
        configuration.startTimeout = number("timeout").map { .milliseconds($0) }
        configuration.grace = .milliseconds(number("grace") ?? 600_000)
        configuration.maxConnections = number("max_connections") ?? configuration.maxConnections
        configuration.runsHandlersOnEventLoop = number("pool") != 1
        return configuration
    }
}

func heapBytes() -> Int { mallinfo2().uordblks }
