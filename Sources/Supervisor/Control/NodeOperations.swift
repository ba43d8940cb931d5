// The control socket's commands about the node itself.

import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON

/// Passes each command to the part that handles it.
struct NodeOperations: OperationSource {
    let lifecycle: Lifecycle
    let readiness: Readiness
    let reloader: Reloader
    let upgrader: Upgrader
    let disconnects: DisconnectService
    let selfChecker: SelfChecker
    let membership: Membership

    var operations: [Operation] {
        [
            Operation(command: "reload", audit: "node.reload") { call in lifecycle.gate.whenOpen { reload(call) } },
            Operation(command: "upgrade", audit: "node.upgrade") { call in lifecycle.gate.whenOpen { upgrade(call) } },
            Operation(command: "drain", audit: "node.drain", run: drain),
            Operation(command: "disconnect", audit: "connections.close", run: disconnects.disconnect),
            Operation(command: SelfCheck.command, answer: selfChecker.run),
        ]
    }

    private func reload(_ call: Call<ReloadRequest, JSONValue>) {
        let wantsNewWorkers = call.input.wantsNewWorkers == true
        reloader.reload(wantsNewWorkers ? .wanted : .ifNeeded) { outcome in
            let entry = AuditEntry(fields: outcome.changed, isChange: wantsNewWorkers || !outcome.changed.isEmpty)
            call.reply(outcome.json, audit: outcome.failure == nil ? entry : nil)
        }
    }

    /// The next program answers, so the audit line notes the attempt. A refusal gets a second line.
    private func upgrade(_ call: Call<UpgradeRequest, JSONValue>) {
        call.audit(AuditEntry(values: call.input.json))
        upgrader.start(to: call.input.binary) { failure in
            call.reply(failure, audit: AuditEntry(action: Upgrader.refusedAction, detail: ErrorDocument(failure).message))
        }
    }

    private func drain(_ call: Call<DrainRequest, JSONValue>) throws {
        guard lifecycle.machine.isServing else { throw Refusal(.conflict, "the node is \(lifecycle.machine.stateName)") }
        readiness.setOutOfUse(call.input.isOff != true)
        let answer = JSONValue(fields: ["ready": .bool(readiness.isReady)])
        membership.whenSaved { call.reply(answer, audit: AuditEntry(values: call.input.json)) }
    }
}
