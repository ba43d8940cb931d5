// The replies on the control socket: what the node is and does.

import PikoBase
import PikoControl
import PikoReactor
import PikoTelemetry

extension Node {
    /// Makes the reply to a request, and gives it to `reply` now or when it is done.
    func answer(_ request: JSONValue, _ reply: @escaping (JSONValue) -> Void) {
        guard let command = request["command"]?.string else { return reply(failure("a request is {\"command\": \"…\"}")) }
        switch command {
        case "info": reply(.object(info))
        case "workers": reply(.object([JSONMember("workers", workers)]))
        case "reload": reload(request["new_workers"] == .bool(true) ? .wanted : .ifNeeded) { reply($0.json) }
        case "upgrade": startUpgrade(to: request["binary"]?.string) { reply($0) }
        case "drain":
            if machine.isServing {
                setOutOfUse(request["off"] != .bool(true))
                reply(.object([JSONMember("ready", .bool(isReady))]))
            } else {
                reply(failure("the node is \(machine.stateName)"))
            }
        case "disconnect": disconnect(request, reply)
        default: reply(failure("unknown command \"\(command)\""))
        }
    }

    private func failure(_ text: String) -> JSONValue {
        .object([JSONMember("error", .string(text))])
    }

    var info: [JSONMember] {
        [
            JSONMember("version", .string(BuildInfo.version)),
            JSONMember("pid", .integer(Int64(System.processIdentifier))),
            JSONMember("state", .string("\(machine.stateName)")),
            JSONMember("ready", .bool(isReady)),
            JSONMember("generation", .integer(Int64(machine.currentGeneration))),
            JSONMember("io_backend", .string(loop.backendDescription)),
            JSONMember("endpoints", .integer(Int64(registry.routes.endpointCount))),
            JSONMember("upstreams", .integer(Int64(registry.routes.tunnelCount))),
            JSONMember("node_id", .string(registry.nodeID)),
            JSONMember("nodes", .integer(Int64((cluster?.known.count ?? 0) + 1))),
            JSONMember("listeners", listeners),
            JSONMember("workers", workers),
        ]
    }

    private var listeners: JSONValue {
        func listener(_ name: String, _ address: SocketAddress) -> JSONValue {
            .object([JSONMember("name", .string(name)), JSONMember("address", .string(address.description))])
        }
        return .array(
            ListenerKind.allCases.flatMap { kind in ports.addresses(kind).map { listener("\(kind.name)", $0) } }
                + (cluster.map { [listener("gossip", $0.gossipAddress)] } ?? []))
    }

    var workers: JSONValue {
        .array(
            processes.workers.map { worker in
                let figures = ProcessFigures.read(worker.child.pid)
                return .object([
                    JSONMember("pid", .integer(Int64(worker.child.pid))),
                    JSONMember("id", .integer(Int64(worker.worker))),
                    JSONMember("generation", .integer(Int64(worker.generation))),
                    JSONMember("place", .integer(Int64(worker.place))),
                    JSONMember("state", .string("\(machine.stateName(of: worker.worker))")),
                    JSONMember("connections", .integer(Int64(clamping: worker.load.connections))),
                    JSONMember("cpu_seconds", .number(Double(figures?.processorNanoseconds ?? 0) / 1e9)),
                    JSONMember("memory_bytes", .integer(Int64(clamping: figures?.residentBytes ?? 0))),
                    JSONMember("version", .string(worker.version)),
                    JSONMember("age_seconds", .integer(figures?.ageSeconds ?? 0)),
                ])
            })
    }
}

extension Node {
    /// Answers a worker's question about numbers, in pages.
    func answer(_ link: WorkerLink, _ request: UInt64, _ kind: StatusKind) {
        let entries = registry.routes.endpoints
        var start = 0
        repeat {
            let end = min(start + ControlLimits.statusEntriesMax, entries.count)
            let page = Array(entries[start..<end])
            link.send(.statusPage(request: request, kind: kind, entries: page, last: end == entries.count))
            start = end
        } while start < entries.count
    }
}
