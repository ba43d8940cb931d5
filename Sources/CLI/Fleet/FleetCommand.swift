// `piko fleet …`: makes enrolment tokens, lists devices and gives them orders.

internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import PikoDocuments
internal import PikoFleet
internal import PikoHelpers
internal import PikoJSON
internal import PikoReactor
internal import PikoServerSettings
internal import PikoTelemetry

enum FleetCommand {
    /// Prints the result and returns the exit status.
    static func run(_ invocation: Invocation) throws(CommandFailure) -> Int32 {
        if invocation.command == .fleetKey { return Output.print(try enrolmentToken(invocation)) ? 0 : 1 }
        var config = try ConfigurationFile.load(FleetToolConfig.self, invocation, environment: ProgramEnvironment.variables)
        if invocation.command == .fleetApply, config.reverts != invocation.arguments.isEmpty {
            Output.complain("piko: fleet update needs either FILE or --revert\n")
            return 2
        }
        config.status = try ServerChoice.resolve(config.status, invocation)
        do throws(CommandFailure) {
            let (text, isGood) = try answer(invocation, config)
            return Output.print(text) && isGood ? 0 : 1
        } catch {
            throw CommandFailure("piko: \(error.message)")
        }
    }

    private static var now: UInt64 { SystemClock.unixNanoseconds / 1_000_000_000 }

    private static func enrolmentToken(_ invocation: Invocation) throws(CommandFailure) -> String {
        let config = try ConfigurationFile.load(EnrolmentConfig.self, invocation, environment: [:])
        var request = EnrolmentRequest()
        request.prefix = config.prefix
        request.id = config.id.isEmpty ? ListenerDigest.of(Random.bytes(16)) : config.id
        request.tenant = config.tenant.isEmpty ? nil : config.tenant
        request.expiry = config.expires > .zero ? now + max(1, UInt64(clamping: config.expires.components.seconds)) : nil
        let socket = invocation.flags.filter { $0.name == "server.control-socket" }
        guard invocation.flags.contains(where: { $0.name == "key-file" }) else {
            let server = try ControlCommand.target(of: Invocation(command: .manage, flags: socket))
            do throws(CommandFailure) {
                return TokenDocument(try ControlCommand.answer("fleet-key", server, request.json.allMembers)).token + "\n"
            } catch {
                guard ControlCommand.info(server) == nil else { throw error }
                throw CommandFailure("\(error.message)\nWith --key-file, this command needs no server.")
            }
        }
        do throws(ConfigError) {
            let secret = try SecretFile.read(config.keyFile, "--key-file", FileContents.read)
            let scope = self.scope(of: request, socket: socket)
            guard SecretStrength.problem(of: secret) == nil, let keys = FleetKeys(secrets: [secret], tenant: scope) else {
                throw ConfigError("--key-file: \(config.keyFile): the secret is too weak; \(SecretStrength.hint)")
            }
            return keys.enrolmentToken(prefix: request.prefix, id: request.id, expiry: request.expiry) + "\n"
        } catch {
            throw CommandFailure("piko: \(error.message)")
        }
    }

    /// Only a server knows the scope of a stored tenant. For a tenant from a file, it is the name.
    private static func scope(of request: EnrolmentRequest, socket: [FlagValue]) -> String {
        if request.tenant == nil, socket.isEmpty { return "" }
        let server = try? ControlCommand.target(of: Invocation(command: .manage, flags: socket))
        do throws(CommandFailure) {
            if let path = server.flatMap(ControlCommand.info)?.path,
                let answer = try ControlCommand.answerIfServed("fleet-scope", request.json.allMembers, at: path)
            {
                return EnrolmentScope(answer).scope
            }
            guard let tenant = request.tenant else { return "" }
            Output.complain(
                """
                warning: this token works only if the tenant \(tenant) comes from a file; for one that piko tenants has added, run this \
                command on an upgraded node

                """)
        } catch {
            Output.complain("warning: the server on this machine would refuse this token\n\(error.message)\n")
        }
        return request.tenant ?? ""
    }

    private static func answer(_ invocation: Invocation, _ config: FleetToolConfig) throws(CommandFailure) -> (String, isGood: Bool) {
        let (client, format) = (FleetClient(config), config.status.output)
        let columns = invocation.listingColumns(terminal: ControllingTerminal.outputColumns)
        switch invocation.command {
        case .fleetApply:
            var rollout = try Rollout(try goal(of: invocation, config), config)
            let (rows, isGood) = try rollout.start()
            // The summary has counted the others.
            let shown = format == .table ? rows.filter { ["failed", "offline", "not allowed"].contains($0.text("result")) } : rows
            let listing = Listing(["device", "result", "alias"], remark: "detail")
            if let columns { return (listing.text(.array(shown), columns: columns), isGood) }
            return (shown.isEmpty ? "" : StatusCommand.text(of: .array(format == .csv ? shown.map(\.visible) : shown), format), isGood)
        case .fleetShow:
            return (StatusCommand.text(of: try find(invocation, client, config).details, format == .table ? .yaml : format), true)
        case .fleetDiagnose: return try diagnose(try find(invocation, client, config), client, format)
        case .fleetForget:
            let device = try find(invocation, client, config)
            if device.isOnline { throw CommandFailure("the device is online; stop or revoke it first") }
            try client.forget(device)
            return ("", client.missing.isEmpty)
        default:
            let rows = try list(client, config)
            if let columns { return (listing(config).text(.array(rows), columns: columns), true) }
            return (rows.isEmpty && format == .table ? "no devices\n" : StatusCommand.text(of: .array(rows), format), true)
        }
    }

    private static func goal(of invocation: Invocation, _ config: FleetToolConfig) throws(CommandFailure) -> RolloutGoal {
        guard let file = invocation.arguments.first else { return .revert }
        let isUpdate = invocation.path.last == FleetCommands.update.name
        return isUpdate ? try RolloutFiles.update(in: file, config) : try RolloutFiles.listeners(in: file)
    }

    private static func listing(_ config: FleetToolConfig) -> Listing {
        var fields: [ListingField] = ["name", "alias", "status", "tenant"]
        if config.expiresWithin > .zero { fields.append("token_expires") }
        fields += ["last_seen", "version", "update", "host", ListingField("endpoints", kind: .words), ListingField("labels", kind: .words)]
        return Listing(fields, ifEmpty: "No devices found. Make a token that enrols them with: piko fleet key")
    }

    /// A row for each device that matches, sorted by key.
    private static func list(_ client: FleetClient, _ config: FleetToolConfig) throws(CommandFailure) -> [JSONValue] {
        let (now, isFlat) = (now, config.status.output == .table || config.status.output == .csv)
        var devices = try client.list()
        devices.removeAll { !$0.matches(config, now: now) }
        let hasTenants = devices.contains { $0.key.utf8.contains(UInt8(ascii: "/")) }
        if config.status.output == .table {
            let hosts = HostNames(config.status)
            for index in devices.indices { devices[index].node = hosts.label(devices[index].node) }
        }
        let rows = devices.map { $0.row(isFlat: isFlat, hasTenants: hasTenants) }
        // Fresh copies lie close together, so sorting them rarely waits for memory.
        let keys = devices.map { Array($0.key.utf8) }
        return keys.indices.sorted { keys[$0].lexicographicallyPrecedes(keys[$1]) }.map { rows[$0] }
    }

    /// The device that the command's argument names.
    private static func find(_ invocation: Invocation, _ client: FleetClient, _ config: FleetToolConfig) throws(CommandFailure)
        -> DeviceView
    {
        let name = invocation.arguments[0]
        let isOwnName = DeviceAlias.hasDeviceID(name) || name.contains("@")
        let listed = try client.list(onPages: isOwnName ? [InventoryPages.page(of: name)] : client.pages(ofDeviceCalled: name))
        let found = listed.filter { $0.isCalled(name) && $0.matches(config, now: now) }
        if found.isEmpty { throw CommandFailure("\(VisibleText.escaping(name)): no such device; see piko fleet list") }
        guard found.count == 1 else { throw CommandFailure(DeviceView.ambiguity(of: name, among: found)) }
        return found[0]
    }

    private static func diagnose(_ device: DeviceView, _ client: FleetClient, _ format: OutputFormat) throws(CommandFailure) -> (
        String, Bool
    ) {
        guard device.isEnrolled else { throw CommandFailure("only enrolled devices take orders; run piko agent diagnose on that machine") }
        guard device.isOnline else { throw CommandFailure("the device is offline; piko fleet show tells when it was last seen") }
        let outcome = try OrderDelivery.run(.diagnose, for: [device], through: client)[device.key]
        let isDone = outcome?.kind == .done
        let lines = (outcome?.detail ?? "").split(separator: "\n").map { String($0) }
        if format == .table { return (lines.map { Diagnosis.plain($0) + "\n" }.joined(), isDone) }
        return (StatusCommand.text(of: JSONValue(fields: ["ok": .bool(isDone), "checks": JSONValue(strings: lines)]), format), isDone)
    }
}
