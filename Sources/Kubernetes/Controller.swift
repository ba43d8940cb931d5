// Connects the parts: watches feed the planner, the plan goes to the agent, and the reporter's writes go back to the API.

internal import PikoAgent
internal import PikoBase
internal import PikoConfig
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTunnels

/// A running controller.
final class Controller {
    private let config: KubernetesConfig
    private let agent: EmbeddedAgent
    private let services: [Watch<ServiceObject>]
    private let ingresses: [Watch<IngressObject>]
    private let slices: [Watch<SliceObject>]
    private let classes: [Watch<IngressClassObject>]
    private let watches: [any AnyWatch]
    private let writer: Writer
    private var reporter: Reporter
    private var cluster = Cluster(services: [], ingresses: [], slices: [])
    /// Nil until every watch has settled. An earlier plan could give a name to the wrong object.
    private var plan: Plan?
    /// What `plan` was made from.
    private var planned: Cluster?
    private var objectsChanged = false
    private var isClassForeign = false
    private var soonTimer: CallbackTimer?
    private var laterTimer: CallbackTimer?
    /// Collects changes. It grows with the cost of an update, so that a busy cluster leaves time for requests.
    private var delay = Controller.delayMin

    private static let delayMin = Duration.milliseconds(20)
    /// The address of a listener whose routes choose the service. It is never dialled.
    private static let routed = ServiceAddress(host: "ingress.invalid", port: 80)

    /// A nil in `namespaces` stands for the whole cluster.
    init(_ config: KubernetesConfig, agent: EmbeddedAgent, api: APIServer, namespaces: [String?]) {
        self.config = config
        self.agent = agent
        services = namespaces.map { Watch(api, namespace: $0, config) }
        ingresses = config.servesIngress ? namespaces.map { Watch(api, namespace: $0, config) } : []
        slices = namespaces.map { Watch(api, namespace: $0, config) }
        classes = config.servesIngress ? [Watch(api, namespace: nil, config)] : []
        watches = Array(([services, ingresses, slices, classes] as [[any AnyWatch]]).joined())
        writer = Writer(api, className: config.className)
        reporter = Reporter(
            ingressAddress: (config.ingressAddress.isEmpty ? config.agent.connect.servers[0].host : config.ingressAddress).lowercased())
    }

    /// Runs until a signal, and returns the exit status.
    func run() -> Int32 {
        let loop = agent.tunnels.loop
        soonTimer = CallbackTimer(loop) { [unowned self] in update() }
        laterTimer = CallbackTimer(loop) { [unowned self] in updateSoon() }
        agent.changed = { [unowned self] in updateSoon() }
        writer.began = { [unowned self] write in
            reporter.began(write, now: loop.now)
            log(write)
        }
        writer.ended = { [unowned self] write, result in
            reporter.ended(write, result, now: loop.now)
            if result != .done { updateSoon() }
        }
        for watch in watches {
            watch.start { [unowned self] in
                objectsChanged = true
                updateSoon()
            }
        }
        return agent.run { [unowned self] in writeMetrics(&$0) }
    }

    private func updateSoon() {
        if soonTimer?.isScheduled == false { soonTimer?.schedule(after: delay) }
    }

    private func update() {
        guard !agent.isStopping else { return writer.send([]) }
        // A new pod that may read nothing must not become ready and replace one that serves.
        guard watches.allSatisfy(\.isSettled), plan != nil || services.contains(where: \.isWatching) else { return }
        let started = SystemClock.now
        if objectsChanged {
            objectsChanged = false
            readCluster()
            let next = cluster.planned
            if next != planned { apply(Planner.plan(next, config, after: plan)) }
            planned = next
        }
        if let plan { writer.send(reporter.writes(cluster, plan, agent.states, now: started)) }
        laterTimer?.schedule(at: min(reporter.nextLook, started + .seconds(60)))
        delay = min(max(Self.delayMin, (SystemClock.now - started) * 9), .seconds(10))
    }

    private func readCluster() {
        var known: [SliceObject] = []
        for watch in slices {
            for var slice in watch.objects {
                slice.isCurrent = watch.isWatching
                known.append(slice)
            }
        }
        let ingresses = ingresses.flatMap(\.objects).map { $0.judgedByStatus(ownAddress: reporter.ingressAddress) }
        let classes = classes.flatMap(\.objects)
        cluster = Cluster(services: services.flatMap(\.objects), ingresses: ingresses, slices: known, classes: classes)
        let wasForeign = isClassForeign
        isClassForeign = classes.contains { $0.metadata.key.name == config.className && !$0.isOurs }
        guard isClassForeign, !wasForeign else { return }
        agent.tunnels.logger.error(.main, "the IngressClass names another controller, so its Ingresses are not served") {
            $0.field("class", config.className)
            $0.field("hint", "create it again with the controller \(config.className)/kubernetes, or choose another class")
        }
    }

    private func apply(_ next: Plan) {
        if next.listeners != plan?.listeners {
            agent.serve(next.listeners.map(listenerConfig))
            agent.tunnels.logger.info(.main, "updated the listeners") { $0.field("listeners", next.listeners.count) }
        }
        agent.route(next.routes.mapValues { $0 as any RequestRouter }) { next.routes[$0] != plan?.routes[$0] }
        plan = next
    }

    private func listenerConfig(_ planned: Plan.Listener) -> ListenerConfig {
        var listener = config.listener
        listener.endpointID = planned.endpoint
        listener.address = planned.address ?? Self.routed
        listener.protocol = planned.isTCP ? .tcp : .http
        listener.claims.hosts = planned.host.map { [$0] } ?? []
        listener.claims.port = planned.publicPort ?? ""
        return listener
    }

    private func log(_ write: Write) {
        guard case .event(_, let complaint) = write.content, complaint.isWarning else { return }
        agent.tunnels.logger.warn(.main, "an object is not fully exposed") {
            $0.field("object", write.object.key.description)
            $0.field("reason", complaint.reason)
            $0.field("err", complaint.message)
        }
    }

    private func writeMetrics(_ metrics: inout MetricsWriter) {
        let outcomes = plan?.outcomes ?? [:]
        metrics.gauge("piko_kubernetes_objects", "Services and Ingresses that ask to be exposed.", UInt64(outcomes.count))
        metrics.gauge(
            "piko_kubernetes_objects_refused", "Services and Ingresses that are refused in whole or in part. Their Events say why.",
            UInt64(outcomes.values.count { !$0.complaints.allSatisfy(\.isNotice) }))
        metrics.gauge(
            "piko_kubernetes_watches_down", "Watches of the Kubernetes API that are not running. Changes are delayed meanwhile.",
            UInt64(watches.count { $0.isDown }))
        metrics.counter(
            "piko_kubernetes_api_failures_total", "Failed requests to the Kubernetes API.",
            watches.reduce(writer.failures) { $0 + $1.failures })
    }
}
