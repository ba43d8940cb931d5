// The server's side of `piko server apply` and `export`: at the control socket, or elsewhere with an admin key.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoNodeState
import PikoServerSettings
import PikoText
import PikoWire

struct ApplyTarget {
    let client: APIClient
    /// Nil for a server elsewhere.
    private var socket: ServerConfig?

    init(_ client: APIClient) { self.client = client }

    init(_ invocation: Invocation) throws(CommandFailure) {
        var bare = invocation
        if invocation.flags.contains(where: { $0.name == "server.url" }) {
            // It concerns the applied files.
            bare.flags.removeAll { $0.name == CommonFlags.expandEnvironment.name }
            client = try APIClient(bare)
        } else {
            let config = try ControlCommand.target(of: invocation)
            socket = config
            client = APIClient(atSocketOf: config)
        }
    }

    /// The previous release takes only plain settings, at its control socket.
    func requireOwnRelease() throws(CommandFailure) {
        guard let found = try earlierVersion() else { return }
        throw CommandFailure(
            "piko: this node's version is \(found), which takes only plain settings at its own machine; upgrade it first"
        )
    }

    /// Nil if the node has this release.
    private func earlierVersion() throws(CommandFailure) -> String? {
        let version = AccessDocument(try client.call(.get, "access")).version
        guard let release = version.flatMap(ReleaseNumber.init(version:)), release >= .own else {
            return VisibleText.escaping(version ?? "an early one")
        }
        try ServerRelease.check(version)
        return nil
    }

    /// The previous release takes an unconfirmed loss of a guard for a concurrent change, and a newer key for a mistake.
    private func explaining(_ failure: CommandFailure, refusal: String, of request: ApplyRequest) -> CommandFailure {
        let isUnconfirmed = request.confirmed != nil && refusal.hasPrefix("someone else")
        guard isUnconfirmed || refusal.hasPrefix("the settings in "), let found = try? earlierVersion() else { return failure }
        let node = "piko: this node's version is \(found)"
        if isUnconfirmed { return CommandFailure("\(node), so loosening any guard needs --yes; see the change with --dry-run") }
        return CommandFailure("\(failure.message)\n\(node); if the files have newer keys, upgrade it first")
    }

    /// Of two owners with one name, it has the one in effect. `withSettings`: also those of tenants.
    func owners(withSettings: Bool) throws(CommandFailure) -> [OwnerKey: StoredOwner] {
        var found: [OwnerKey: StoredOwner] = [:]
        for kind in OwnerKind.allCases {
            for item in try client.list(kind.rawValue, kind == .tenants && withSettings ? [("settings", "true")] : []) {
                let key = OwnerKey(kind: kind, name: item.text("name"))
                if found[key]?.isBlocked != false { found[key] = StoredOwner(kind, item) }
            }
        }
        return found
    }

    func lists(_ wanted: [SettingCollection]) throws(CommandFailure) -> SharedLists {
        if wanted.isEmpty { return SharedLists() }
        return SharedLists(
            try client.call(.get, "settings?" + PercentText.query([("lists", wanted.map(\.rawValue).joined(separator: ","))])))
    }

    func send(_ request: ApplyRequest, isDryRun: Bool, files: ApplyFiles) throws(CommandFailure) -> ApplyAnswer {
        var request = request
        // A dry run needs no yes. The previous release would refuse one that loosens a guard.
        if isDryRun { request.confirmed = nil }
        do throws(CommandFailure) {
            guard let socket else { return ApplyAnswer(try client.call(.post, isDryRun ? "settings/dry-run" : "settings", request.json)) }
            let command = isDryRun ? "apply-plan" : "apply"
            return ApplyAnswer(try ControlCommand.answer(command, socket, request.json.allMembers, within: ControlCommand.changeTimeMax))
        } catch {
            // A refusal reads "piko: SOCKET: KEY: ...", or "piko: KEY: ..." from elsewhere.
            let refusal = error.message.pieces(between: ": ").dropFirst(socket == nil ? 1 : 2).joined(separator: ": ")
            throw explaining(files.placing(refusal).map { CommandFailure("piko: \($0)") } ?? error, refusal: refusal, of: request)
        }
    }

    /// `revision`: nil for an owner that must not exist yet.
    func define(_ owner: OwnerKey, _ body: JSONValue, revision: String?, isDryRun: Bool) throws(CommandFailure) -> APIClient.Outcome {
        try client.attempt(.post, owner.path + (isDryRun ? "/define/dry-run" : "/define"), body, revision: revision)
    }

    func suspend(_ owner: OwnerKey, revision: String?) throws(CommandFailure) -> APIClient.Outcome {
        try client.attempt(.patch, owner.path, JSONValue(fields: ["suspended": .bool(true)]), revision: revision)
    }
}
