// The files of TLS that a configuration names. Listing thousands takes milliseconds, so the watch keeps its list between two looks.

import PikoBase
import PikoConfig
import PikoCrypto
import PikoServerSettings

/// The ports that speak TLS, and their files.
struct TLSFileList {
    let ports: [(kind: ListenerKind, files: TLSServerFiles)]
    /// Of `proxy.ports`, with each entry's first port.
    let tcpPorts: [(number: UInt16, files: TLSServerFiles)]
    /// Every file once, including those for other nodes.
    let paths: [String]
    private let settings: Settings

    /// All that the list depends on.
    private struct Settings: Equatable {
        let ports: [PortTLS]
        let tcpPorts: [TCPPortConfig]
        let nodes: ClientTLS

        init(_ config: ServerConfig) {
            ports = PortSettings.table(config).map(\.tls)
            tcpPorts = config.proxy.ports
            nodes = config.proxy.nodeTLS
        }
    }

    init(_ config: ServerConfig) {
        settings = Settings(config)
        ports = PortSettings.table(config).filter(\.tls.isEnabled).map { ($0.kind, Self.files("\($0.kind.name).tls", $0.tls)) }
        tcpPorts = config.proxy.ports.withTLS.map { ($0.number, Self.files($0.setting, $0.tls)) }
        let files = ports.map(\.files) + tcpPorts.map(\.files)
        var all = files.flatMap { $0.pairs.flatMap { [$0.certificate, $0.key] } + [$0.clientAuthorities] }
        all += [settings.nodes.certificate, settings.nodes.key, settings.nodes.rootAuthorities]
        var seen: Set<String> = [""]
        paths = all.filter { seen.insert($0).inserted }
    }

    var speaksTLS: Bool { !ports.isEmpty || !tcpPorts.isEmpty }

    func updated(for config: ServerConfig) -> TLSFileList { Settings(config) == settings ? self : TLSFileList(config) }

    private static func files(_ setting: String, _ tls: PortTLS) -> TLSServerFiles {
        let pairs = tls.pairs.map { TLSFilePair(certificate: $0.certificate, key: $0.key) }
        return TLSServerFiles(setting: setting, pairs: pairs, clientAuthorities: tls.clientAuthorities)
    }
}
