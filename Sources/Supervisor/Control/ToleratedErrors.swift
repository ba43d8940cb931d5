// What a node says at its start about mistakes in its configuration that earlier versions took.

import PikoBase
import PikoConfig
import PikoServerSettings
import PikoTelemetry

extension GenerationSetup {
    /// Logs each mistake. What came out empty and guards something was closed when the configuration was read.
    func reportTolerated(_ log: Logger) {
        for error in config.tolerated {
            let text: StaticString =
                if !error.tenant.isEmpty {
                    "tenant disabled until its configuration is fixed"
                } else if error.key == TenantFolder.key, !error.isEmptyGuard {
                    Self.mistakeInRules
                } else if error.closesPort {
                    "a security setting is empty; denying all access that it controls"
                } else {
                    "a setting is wrong, and will be refused at the next reload"
                }
            log.error(.server, text) {
                $0.field("key", error.key)
                if !error.tenant.isEmpty { $0.field("tenant-id", error.tenant) }
                $0.field("err", error.message)
            }
        }
        for problem in tokenKeys.problemsOfIssuers {
            log.error(.server, "an issuer has no keys; its rules answer 503") { $0.field("err", problem) }
        }
        for problem in tokenKeys.problemsOfTenants {
            log.error(.server, "tenant disabled until its configuration is fixed") {
                $0.field("tenant-id", problem.tenant)
                $0.field("err", problem.text)
            }
        }
    }

    /// Names the ports that anyone on the network can use. A proxy port alone is open on purpose, most often.
    func reportOpenPorts(_ log: Logger) {
        let ports = config.openPorts
        guard !ports.isEmpty else { return }
        log.log(ports.contains { $0.kind != .proxy } ? .warn : .info, .server, "ports are open to the network without a token") { line in
            for port in ports {
                let who = port.kind == .admin && PrivatePorts.includeAdmin(config) ? "anyone in a private network" : "anyone"
                line.field(port.kind.name, "\(port.address.settingText): \(who) can \(port.risk)")
            }
            line.field("hint", "require tokens (piko token --help), or listen on 127.0.0.1 if only this machine needs the port")
        }
    }

    /// Logs valid settings that are probably security mistakes.
    func reportWarnings(_ log: Logger) { report(config.warnings, log) }

    /// The same without the stored tenants, which a reload does not change. There may be thousands.
    func reportWarningsOfFiles(_ log: Logger) {
        var ofFiles = config
        // One stays, because some warnings apply only to a server with tenants.
        let count = config.upstream.tenants.prefix(while: { $0.source == .file }).count + 1
        ofFiles.upstream.tenants = Array(config.upstream.tenants.prefix(count))
        report(ofFiles.warnings, log)
    }

    /// Logs what is wrong with the rules of tenants whose files have changed.
    func reportRules(after old: GenerationSetup, _ log: Logger) {
        for error in config.tolerated.filter({ !old.config.tolerated.contains($0) }).prefix(Self.warningsMax) {
            log.error(.server, Self.mistakeInRules) {
                $0.field("key", error.key)
                $0.field("err", error.message)
            }
        }
    }

    func report(_ warnings: [ConfigWarning], _ log: Logger) {
        for warning in warnings.prefix(Self.warningsMax) {
            log.warn(.server, "insecure setting") {
                $0.field("key", warning.key)
                $0.field("err", warning.message)
            }
        }
    }

    private static let warningsMax = 20
    private static let mistakeInRules: StaticString = "a tenant's rules have a mistake; its file applies, with all its guards"
}
