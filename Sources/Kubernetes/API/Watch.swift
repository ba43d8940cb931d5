// Drives a `WatchMachine` with a connection and a timer.

internal import PikoBase
internal import PikoConfig
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTunnels

/// What the controller asks of a watch of any kind.
protocol AnyWatch: AnyObject {
    var isSettled: Bool { get }
    var isWatching: Bool { get }
    var isDown: Bool { get }
    var failures: UInt64 { get }

    /// `changed` is called whenever the objects have changed.
    func start(changed: @escaping () -> Void)
}

/// One kind of object in one namespace, or in all of them.
final class Watch<Object: ClusterObject>: AnyWatch {
    var objects: some Collection<Object> { machine.objects.values }
    var isSettled: Bool { machine.isSettled }
    var isWatching: Bool { machine.isWatching }
    var isDown: Bool { !machine.isWatching && !machine.isWithheld }
    private(set) var failures: UInt64 = 0

    private var machine: WatchMachine<Object>
    private let context: TunnelContext
    private let connection: APIConnection
    private let name: String
    private var changed: () -> Void = {}
    private var timer: CallbackTimer?
    /// The failure that was logged last. It is not logged again until the watch has recovered.
    private var lastFailure: APIFailure?

    init(_ api: APIServer, namespace: String?, _ config: KubernetesConfig) {
        machine = WatchMachine(namespace: namespace, className: config.className, watchTimeout: config.watchTimeout)
        context = api.context
        connection = APIConnection(api)
        name = "\(namespace ?? KubernetesConfig.allNamespaces)/\(Object.kind.resource)"
    }

    func start(changed: @escaping () -> Void) {
        self.changed = changed
        timer = CallbackTimer(context.loop) { [unowned self] in send() }
        send()
    }

    private func send() {
        let started = context.loop.now
        let wasWatching = machine.isWatching
        let stream: ([UInt8]) -> APIFailure? = { [unowned self] bytes in receive(bytes) }
        connection.send(machine.request, stream: wasWatching ? stream : nil) { [unowned self] result in
            let time = context.loop.now - started
            var pause = Duration.zero
            do throws(APIFailure) {
                let body = try result.get()
                if wasWatching { pause = machine.ended(after: time) } else { try machine.listed(body) }
            } catch {
                pause = machine.failed(error, after: time)
                log(error)
            }
            if pause > .zero { connection.close() }
            // The jitter keeps replicas and watches from returning to a restarted API all at once.
            timer?.schedule(after: pause * Int(75 + Random.number() % 26) / 100)
            if machine.takeChanges() { changed() }
        }
    }

    private func receive(_ bytes: [UInt8]) -> APIFailure? {
        defer { if machine.takeChanges() { changed() } }
        do throws(APIFailure) {
            try machine.watched(bytes)
        } catch {
            return error
        }
        if lastFailure.take() != nil { context.logger.info(.main, "watching the Kubernetes API again") { $0.field("watch", name) } }
        return nil
    }

    private func log(_ failure: APIFailure) {
        guard failure.status != 410 else {
            return context.logger.info(.main, "the watch has expired; listing again") { $0.field("watch", name) }
        }
        if machine.isWithheld {
            if lastFailure == nil { context.logger.info(.main, "no right to an optional resource") { $0.field("watch", name) } }
            lastFailure = failure
            return
        }
        failures += 1
        guard failure != lastFailure else { return }
        lastFailure = failure
        context.logger.warn(.main, "cannot watch the Kubernetes API; serving the last known objects and retrying") {
            $0.field("watch", name)
            $0.field("err", failure.description)
            if failure.status == 403 {
                $0.field("hint", "let the service account list and watch this resource, or remove the namespace from namespaces")
            }
        }
    }
}
