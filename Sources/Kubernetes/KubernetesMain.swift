// Entry point of `piko-kubernetes`, which is `piko kubernetes`. Exit statuses: 0 done, 1 it can't run, 2 the command line is wrong.

internal import Glibc
internal import PikoAgent
internal import PikoBase
internal import PikoConfig
internal import PikoReactor

@main
enum KubernetesMain {
    static func main() {
        InitProcess.exitOnStopSignals()
        System.raiseDescriptorLimit()
        SignalSource.ignorePipeSignal()
        Confinement.hideMemory()
        do throws(CommandLineError) {
            let parser = CommandLineParser(Commands.kubernetes, parents: Commands.parents)
            switch try parser.parse(Array(ProgramEnvironment.arguments.dropFirst()), home: HomeFolder(ProgramEnvironment.variables)) {
            case .show(let text): write(text, to: 1)
            case .run(let invocation): exit(run(invocation))
            }
        } catch {
            write("\(error)\n", to: 2)
            exit(2)
        }
    }

    private static func run(_ invocation: Invocation) -> Int32 {
        let environment = ProgramEnvironment.variables
        do throws(ConfigError) {
            let config = try KubernetesConfig(invocation, environment: environment, read: FileContents.read)
            let url = try apiURL(config, environment)
            let namespaces = try namespaces(config)
            let agent = try EmbeddedAgent(config.agent, environment: ProxyEnvironment(environment))
            let api = APIServer(agent.tunnels, url: url, accountFolder: config.accountFolder)
            let controller = Controller(config, agent: agent, api: api, namespaces: namespaces)
            return withExtendedLifetime(controller) { exit(controller.run()) }
        } catch {
            write(Hints.lines("\(error)"), to: 2)
            return 1
        }
    }

    static func apiURL(_ config: KubernetesConfig, _ environment: [String: String]) throws(ConfigError) -> ServerURL {
        if let url = try? ServerURL(settingText: config.apiURL) { return url }
        guard let host = environment["KUBERNETES_SERVICE_HOST"], let port = environment["KUBERNETES_SERVICE_PORT"].flatMap({ UInt16($0) })
        else {
            throw ConfigError("api.url: is not set, and this is not a Kubernetes pod; install the Helm chart piko-agent, or set api.url")
        }
        return ServerURL(host: host, port: port, isSecure: true)
    }

    private static func namespaces(_ config: KubernetesConfig) throws(ConfigError) -> [String?] {
        if config.namespaces == [KubernetesConfig.allNamespaces] { return [nil] }
        if !config.namespaces.isEmpty { return Set(config.namespaces).sorted() }
        do throws(APIFailure) {
            return [try APIServer.word("namespace", in: config.accountFolder)]
        } catch {
            throw ConfigError("namespaces: is not set, and the pod's own is unknown: \(error)")
        }
    }

    private static func write(_ text: String, to descriptor: Int32) {
        InheritedOutput.write(descriptor: descriptor, bytes: text.utf8Span.span)
    }
}
