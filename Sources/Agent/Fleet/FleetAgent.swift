// The agent as a member of a fleet. Every agent renews tokens inside its sessions and may have labels. An enrolled one also has an
// identity, and takes the orders that its own configuration allows.

internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import PikoFleet
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTunnels

/// Connects the agent program with its sessions' calls.
final class FleetAgent: SessionKeeper {
    private let context: ProgramContext
    private let identity: DeviceIdentity?
    /// Nil unless the agent is enrolled.
    let control: RemoteControl?
    private var config: DeviceConfig
    private var sessions: [ObjectIdentifier: KeptSession] = [:]
    /// Tells this process from another one with the same identity.
    private let instance = String(Random.number(), radix: 16)
    private var warnedOf = ""
    private var failureWarning = WarningLimit()

    init(_ context: ProgramContext, _ agent: AgentConfig) throws(ProgramError) {
        self.context = context
        config = agent.device
        do throws(ConfigError) {
            identity = config.enrols ? try DeviceIdentity(config, loop: context.loop, logger: context.logger) : nil
        } catch {
            throw ProgramError("\(error)")
        }
        control = identity.map { RemoteControl(context, $0, agent) }
        control?.changed = { [unowned self] in reportEverywhere() }
        identity?.savedChanged = { [unowned self] in reportEverywhere() }
        identity?.renamed = { [unowned self] in control?.apply() ?? true }
        context.tunnels.keeper = self
    }

    /// Lets an enrolled device take updates.
    func attachUpdater(_ invocation: Invocation, start: ProgramStart?, services: ServiceSettings, proxies: ProxyEnvironment) -> Updater? {
        guard let identity, let surroundings = UpdateSurroundings(state: config.stateFolder, invocation, start: start, services: services)
        else { return nil }
        let updater = Updater(context, surroundings, identity, own: start?.stored?.digest, proxies: proxies)
        updater.reportChanged = { [unowned self] in reportEverywhere() }
        control?.attach(updater)
        return updater
    }

    /// The configuration to serve: with the device's name filled in, and with the listeners that the server has sent.
    func served(_ own: AgentConfig, _ credentials: AgentCredentials) -> (AgentConfig, AgentCredentials) {
        if enrols || own.device != config { reportEverywhere() }
        config = own.device
        var (served, credentials) = (own, credentials)
        served.listeners = control?.listeners(beside: own) ?? own.listeners
        credentials.services += served.listeners.dropFirst(own.listeners.count).map { _ in nil }
        return (served, credentials)
    }

    // MARK: Tokens

    var enrols: Bool { identity != nil }

    var freshToken: String? { identity?.freshToken }

    func fetchToken(from server: ServerConnector, completion: @escaping (ConnectError?) -> Void) {
        identity?.fetchToken(from: server, completion: completion)
    }

    func tokenWasRefused(_ token: String) { identity?.discard(token) }

    func warnOfExpiry(_ token: String, in time: Duration) {
        guard token != warnedOf else { return }
        warnedOf = token
        context.logger.warn(.client, "the token expires soon") {
            $0.field("expires_in", time)
            if !enrols { $0.field("hint", "write a new token to connect.token_file; open connections stay") }
        }
    }

    func renewalFailed(_ reason: String) {
        guard failureWarning.isDue(context.loop.now) else { return }
        context.logger.warn(.client, "cannot renew the token in the running session") { $0.field("err", String(reason.prefix(300))) }
    }

    // MARK: Sessions

    func sessionBegan(_ line: SessionLine) {
        let (session, id) = (KeptSession(line, self, loop: context.loop), ObjectIdentifier(line))
        sessions[id] = session
        line.ended = { [unowned self] in sessions.removeValue(forKey: id)?.close() }
        if enrols || !config.labels.isEmpty { session.report() }
    }

    private func reportEverywhere() { for session in sessions.values { session.report() } }

    var report: JSONValue {
        let labels = config.labels.map(DeviceConfig.parts).map { JSONMember($0.name, .string($0.value)) }
        return JSONValue(fields: [
            "call": .string("report"), "instance": .string(instance),
            "host": .string(MachineName.current), "labels": .object(labels),
            "allows": JSONValue(strings: config.allowed), "config": control.map { .string($0.servedDigest) }, "order": control?.result,
            "unsaved": identity?.unsaved.isEmpty == false ? .bool(true) : nil, "update": control?.updater?.report?.json,
        ])
    }

    func take(_ order: JSONValue) { control?.take(order) }
}
