// Changes that can be tried without making them.

import PikoControl
import PikoDocuments
import PikoFeatureSeam

enum ChangeMode {
    case write, dryRun
}

extension APITarget {
    /// The parameter that asks for a dry run, in any usual spelling.
    var dryRunParameter: String? {
        query.first { name, value in
            ["dry_run", "dry-run", "dryrun"].contains(name.lowercased()) && !["false", "0"].contains(value.lowercased())
        }?.key
    }
}

extension Operation {
    var isDryRun: Bool {
        guard case .api(_, let path) = route else { return false }
        return path.hasSuffix("/dry-run")
    }

    /// The row of a change, and the row of its dry run. That has a path of its own, because a server might ignore a parameter and
    /// make the change.
    static func withDryRun<Input, Answer>(
        _ id: String, _ route: (String) -> Route, _ path: String, for role: APICall.Role = .admin, audit action: String,
        parameters: [Parameter] = [], _ summary: String, run: @escaping (Call<Input, Answer>, ChangeMode) throws -> Void
    ) -> [Operation] {
        let trial = "Check \(id) and report whom it would let in or shut out. Nothing changes."
        return [
            Operation(id, route(path), for: role, audit: action, parameters: parameters, summary) { try run($0, .write) },
            Operation(id + "DryRun", route(path + "/dry-run"), for: role, parameters: parameters, trial) { try run($0, .dryRun) },
        ]
    }
}

extension ChangeAnswer {
    /// Only a dry run says that nobody is affected.
    func reporting(_ report: AccessReport, of mode: ChangeMode) -> Self {
        var answer = self
        if mode == .dryRun || !report.isEmpty { answer.receipt.report = report }
        return answer
    }
}
