// The commands of the control socket.

import PikoHelperJobs
import PikoJSON
import PikoTelemetry

/// Passes each command to the part that handles it.
struct ControlCommands {
    let lifecycle: Lifecycle
    let readiness: Readiness
    let status: StatusService
    let reloader: Reloader
    let upgrader: Upgrader
    let disconnects: DisconnectService
    let selfChecker: SelfChecker
    let features: [any NodeFeature]

    /// Makes the reply to a request, and gives it to `reply` now or when it is done.
    func answer(_ request: JSONValue, _ reply: @escaping (JSONValue) -> Void) {
        guard let command = request["command"]?.string else { return reply(failure("a request is {\"command\": \"…\"}")) }
        switch command {
        case "info": reply(.object(status.info))
        case "workers": reply(.object([JSONMember("workers", status.workers)]))
        case "reload": reloader.reload(request["new_workers"] == .bool(true) ? .wanted : .ifNeeded) { reply($0.json) }
        case "upgrade": upgrader.start(to: request["binary"]?.string) { reply($0) }
        case "drain":
            if lifecycle.machine.isServing {
                readiness.setOutOfUse(request["off"] != .bool(true))
                reply(.object([JSONMember("ready", .bool(readiness.isReady))]))
            } else {
                reply(failure("the node is \(lifecycle.machine.stateName)"))
            }
        case "disconnect": disconnects.disconnect(request, reply)
        case SelfCheck.command: selfChecker.run(request, reply)
        default:
            for feature in features { if let run = feature.commands[command] { return run(request, reply) } }
            reply(failure("unknown command \"\(command)\""))
        }
    }

    private func failure(_ text: String) -> JSONValue {
        .object([JSONMember("error", .string(text))])
    }
}
