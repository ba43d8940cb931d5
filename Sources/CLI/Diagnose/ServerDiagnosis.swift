// `piko server diagnose`: what a server with this configuration would find on this machine. It asks the kernel and looks at files; ports are
// bound for a moment, and let go.

internal import PikoConfig
internal import PikoCrypto
internal import PikoHelperJobs
internal import PikoHelpers
internal import PikoNodeState
internal import PikoReactor
internal import PikoServerSettings
internal import PikoTelemetry
internal import PikoText

/// A diagnosis for one configuration.
struct ServerDiagnosis {
    private let config: ServerConfig
    private var report = Diagnosis()

    /// The files that a hardened unit hides from the server.
    static var kernelFiles: [String] {
        let more = ["kernel.osrelease", "kernel.io_uring_disabled", "net.ipv4.tcp_slow_start_after_idle", "net.ipv4.tcp_congestion_control"]
        return (MachineFacts.sysctlNames + more).map(path) + ["/proc/net/sockstat"]
    }

    private static func path(ofSysctl name: String) -> String { "/proc/sys/" + String(name.map { $0 == "." ? "/" : $0 }) }

    /// What to print, and the exit status. `warning`: why these may be the wrong settings.
    static func run(_ invocation: Invocation, warning: String?) throws(CommandFailure) -> (text: String, status: Int32) {
        let format: Diagnosis.Format
        do throws(ConfigError) {
            format = Diagnosis.Format(rawValue: try invocation.diagnosisOutput()) ?? .table
        } catch {
            throw CommandFailure(error.description)
        }
        var report = Diagnosis()
        do throws(CommandFailure) {
            let config = try ConfigurationFile.load(ServerConfig.self, invocation, environment: ProgramEnvironment.variables)
            let whole = try ServerCheck.readTenants(config, ProgramEnvironment.variables, expands: invocation.expandsEnvironment)
            var diagnosis = ServerDiagnosis(config: config)
            let source = CheckDelegation.request == nil ? "valid" : "the running server's, valid"
            diagnosis.report.add("configuration", warning == nil ? .ok : .warn, warning ?? "\(source) (piko server check prints it)")
            for found in whole.warnings.prefix(10) { diagnosis.report.add(found.key, .warn, found.message) }
            diagnosis.look(asksAnyServer: warning != nil)
            report = diagnosis.report
        } catch {
            report.add("configuration", .fail, error.message)
        }
        return (report.text(format), report.isGood ? 0 : 1)
    }

    private init(config: ServerConfig) { self.config = config }

    private mutating func look(asksAnyServer: Bool) {
        report.add("kernel", .ok, KernelFile.text("/proc/sys/kernel/osrelease").map { "Linux \(Self.line($0))" } ?? "unknown")
        lookAtPrograms()
        lookAtBackend()
        for check in MachineRules.checks(Self.facts(config), config) { report.add(check) }
        report.add(Diagnosis.longPaths(chosen: config.upstream.congestionControl, KernelFile.text))
        let running = RunningServer(config)
        lookAtPorts(of: running)
        if let reason = running?.whyNobodyIsServed {
            report.add("running server", .fail, "it serves no visitor", hint: reason)
        }
        lookAtCertificates()
        for check in DomainReadiness.records(of: config.server.domain) + DomainReadiness.deadAddresses(of: config) { report.add(check) }
        CertificatesCommand.diagnose(config, asksAnyServer: asksAnyServer, into: &report)
        lookAtStateFolder()
        for check in ProviderCommand.checks(config) { report.add(check) }
        lookAtUser()
        lookAtClock()
    }

    private static func line(_ text: String) -> String { text.split(separator: "\n").first.map(String.init) ?? "" }

    // MARK: Kernel and programs

    private mutating func lookAtPrograms() {
        guard let path = ProgramEnvironment.siblingPath("piko-worker"), let supervisor = ProgramEnvironment.siblingPath("piko-supervisor") else {
            return report.add("programs", .fail, "/proc is not mounted", hint: "mount /proc: the server needs it to find its programs and inspect its workers")
        }
        do throws(SystemError) {
            try FileContents.checkExecutable(supervisor)
            try FileContents.checkExecutable(path)
            report.add("programs", .ok, path)
        } catch {
            report.add("programs", .fail, error.description, hint: "piko, piko-supervisor and piko-worker must be in the same folder")
        }
    }

    private mutating func lookAtBackend() {
        // As the server does at its start.
        System.raiseLockedMemoryLimit()
        let wanted = config.server.ioBackend
        do throws(SystemError) {
            let loop = try Loop(backend: .ioUring)
            report.add("io_uring", loop.backendWarning == nil ? .ok : .warn, loop.backendWarning ?? loop.backendDescription)
        } catch {
            var found = error.description
            if let disabled = KernelFile.text("/proc/sys/kernel/io_uring_disabled"), Self.line(disabled) != "0" {
                found += "; kernel.io_uring_disabled is \(Self.line(disabled))"
            }
            report.add("io_uring", wanted == .ioUring ? .fail : .warn, found)
        }
        do throws(SystemError) {
            let loop = try Loop(backend: BackendChoice(rawValue: wanted.rawValue) ?? .auto)
            report.add("io backend", .ok, "server.io_backend \(wanted.rawValue) takes \(loop.backend.rawValue)")
        } catch {
            report.add("io backend", .fail, error.description)
        }
    }

    private static func facts(_ config: ServerConfig) -> MachineFacts {
        var facts = MachineFacts()
        let limits = KernelText.limits(KernelFile.text("/proc/self/limits") ?? "")
        facts.descriptors = limits["Max open files"]
        facts.lockedMemory = limits["Max locked memory"]
        for name in MachineFacts.sysctlNames {
            if let text = KernelFile.text(path(ofSysctl: name)) { facts.sysctls[name] = KernelText.numbers(text) }
        }
        facts.socketWarning = TCPPressure.warning
        facts.pageBytes = System.pageBytes
        facts.socketPages = KernelFile.text("/proc/net/sockstat").flatMap(KernelText.socketPages)
        facts.groupMemory = MemoryLimit.ofGroup(reading: KernelFile.text)
        let groups = MemoryLimit.groups(KernelFile.text("/proc/self/cgroup") ?? "", controller: "pids")
        facts.groupTasks = groups.compactMap { KernelFile.text("\($0)/pids.max") }.flatMap(KernelText.numbers).min()
        facts.processors = System.processorCount
        facts.workers = config.server.workers == 0 ? facts.processors : config.server.workers
        return facts
    }

    // MARK: Ports

    /// The kernel does not show everybody whose a port is; a server of ours says it.
    private mutating func lookAtPorts(of running: RunningServer?) {
        for (key, address) in [
            ("proxy.bind_addr", config.proxy.bindAddress), ("upstream.bind_addr", config.upstream.bindAddress),
            ("admin.bind_addr", config.admin.bindAddress), ("cluster.gossip.bind_addr", config.cluster.gossip.bindAddress),
        ] {
            report.add(Self.port(key, address, running, isTCP: true))
            if key.hasPrefix("cluster") { report.add(Self.port(key, address, running, isTCP: false)) }
        }
        for (index, entry) in config.proxy.ports.enumerated() {
            // One line for a range: its first port that fails, or else its first port.
            let checks = entry.address.addresses.map { Self.port("proxy.ports.\(index).bind_addr", $0, running, isTCP: !entry.isUDP) }
            report.add(checks.first { $0.verdict == .fail } ?? checks[0])
        }
    }

    private static func port(_ key: String, _ address: BindAddress, _ running: RunningServer?, isTCP: Bool) -> Diagnosis.Check {
        let name = isTCP ? key : "\(key) (UDP)"
        let text = address.settingText
        if CheckDelegation.request != nil, running?.ports.contains(address.port) == true { return .init(name, .ok, "the server listens on \(text)") }
        let addresses: [SocketAddress]
        if address.host.isEmpty {
            addresses = ["::", "0.0.0.0"].compactMap { SocketAddress(address: $0, port: address.port) }
        } else {
            do throws(CommandFailure) {
                addresses = try Questioner().resolve(address.host, address.port)
            } catch {
                return .init(name, .fail, "\(text): \(error.message)")
            }
        }
        var failure: SystemError?
        for one in addresses {
            do throws(SystemError) {
                if isTCP { _ = try Listener.bind(one) } else { _ = try DatagramSocket.bind(one) }
                return .init(name, .ok, "\(text) can be bound")
            } catch {
                failure = error
                if error.code == addressInUse { break }
            }
        }
        guard let failure else { return .init(name, .fail, "\(text): the name resolves to no address") }
        guard failure.code == addressInUse else { return .init(name, .fail, failure.description) }
        guard let holder = PortHolder.find(port: address.port, isTCP: isTCP) else {
            if let running, running.ports.contains(address.port) {
                return .init(name, .note, "\(text) is in use by the Piko server at \(running.path); a second server needs another port")
            }
            return .init(name, .fail, "\(failure), by a process that this user can't see")
        }
        let who = "\(text) is in use by process \(holder.process) (\(holder.name))"
        if holder.isServer { return .init(name, .note, "\(who), a Piko server; a second server needs another port") }
        let other = [80, 443].contains(address.port) ? "run Piko behind it (docs/gateways.md#one-machine)" : "choose another address"
        return .init(name, .fail, who, hint: "stop that process, or \(other)")
    }

    /// EADDRINUSE.
    private static let addressInUse: Int32 = 98

    // MARK: Files and users

    private mutating func lookAtCertificates() {
        do throws(CommandFailure) {
            try ServerCheck.checkFiles(config)
        } catch {
            report.add("TLS files", .fail, error.message, hint: Self.fileHint(error.message))
        }
        let now = Int64(SystemClock.unixNanoseconds / 1_000_000_000)
        var files: [(String, String)] = []
        for (setting, tls) in [("proxy.tls", config.proxy.tls), ("upstream.tls", config.upstream.tls), ("admin.tls", config.admin.tls)]
        where tls.isEnabled {
            files += tls.pairs.map { (setting, $0.certificate) }
        }
        if !config.proxy.nodeTLS.certificate.isEmpty { files.append(("proxy.tls.client", config.proxy.nodeTLS.certificate)) }
        for (setting, file) in files {
            guard let bytes = try? FileContents.read(file, bytesMax: 1 << 20) else { continue }
            for certificate in CertificateFacts.read(bytes) {
                let (text, verdict, hint) = Diagnosis.validity(notBefore: certificate.notBefore, notAfter: certificate.notAfter, now: now)
                let names = certificate.names.isEmpty ? certificate.subject : certificate.names
                if setting == "proxy.tls.client", !certificate.servesClients {
                    // Nodes send the certificate only to a port that asks for one.
                    let isUsed = !config.proxy.tls.clientAuthorities.isEmpty || !config.admin.tls.clientAuthorities.isEmpty
                    report.add(setting, isUsed ? .fail : .warn, "\(file): \(names) lacks the usage clientAuth", hint: CertificateFacts.clientAdvice)
                    continue
                }
                let needsApply = verdict != .ok && certificate.notBefore <= now && SharedCopy.exists(at: file)
                report.add(setting, verdict, "\(file): \(names), \(text)", hint: needsApply ? SharedCopy.renewalAdvice : hint)
            }
        }
    }

    private mutating func lookAtStateFolder() {
        let ofUnit = String(ProgramEnvironment.variables["STATE_DIRECTORY"]?.prefix { $0 != ":" } ?? "")
        let folder = config.server.stateFolder.isEmpty ? ofUnit : config.server.stateFolder
        guard !folder.isEmpty else { return }
        do throws(SystemError) {
            let space = try FolderSpace(of: folder)
            guard let shortage = space.shortage else {
                return report.add("server.state_dir", .ok, "\(folder) is writable, and has free disk space")
            }
            report.add(
                "server.state_dir", shortage.isFull ? .fail : .warn, "\(folder): \(shortage.text)",
                hint: "free some space; otherwise a restart loses usage totals and other state")
        } catch {
            report.add("server.state_dir", .fail, error.description, hint: "create the folder, and let the server's user write to it")
        }
    }

    private static func fileHint(_ message: String) -> String {
        if message.contains("Permission denied") { return "make the file readable for the server's user; workers don't need access" }
        return message.contains("No such file") ? "correct the path, or create the certificate" : ""
    }

    private mutating func lookAtUser() {
        let own = UserIdentity.current
        guard config.server.user.isEmpty else {
            do throws(UserIdentity.LookupError) {
                let wanted = try UserIdentity(lookUp: config.server.user)
                if wanted == own { return report.add("workers' user", .ok, "\(config.server.user) (the current user)") }
                guard own.user == 0 else {
                    return report.add(
                        "workers' user", .fail, "\(config.server.user): the server must run as root to start workers as another user",
                        hint: "run this and the server as root, or leave server.user out")
                }
                become(config.server.user, wanted, .fail)
            } catch {
                report.add("workers' user", .fail, "\(config.server.user): \(error)", hint: "correct server.user, or create the user")
            }
            return
        }
        guard own.user == 0 else { return report.add("workers' user", .ok, "\(own.text) (the current user)") }
        for name in ["piko", "nobody"] {
            guard let wanted = try? UserIdentity(lookUp: name) else { continue }
            return become(name, wanted, .warn)
        }
        report.add("workers' user", .warn, "root, without capabilities: there is no user piko or nobody", hint: "create a user named piko")
    }

    private mutating func become(_ name: String, _ user: UserIdentity, _ failure: Diagnosis.Verdict) {
        do throws(SystemError) {
            try user.checkBecoming()
            report.add("workers' user", .ok, "\(name) (\(user.text))")
        } catch {
            report.add(
                "workers' user", failure, "\(name): \(error)",
                hint: "grant CAP_SETUID, CAP_SETGID and CAP_KILL; otherwise, if server.user is not set, workers run as root without capabilities")
        }
    }

    private mutating func lookAtClock() {
        // The server's unit forbids the call, so the command that asked has made it.
        switch CheckDelegation.request == nil ? SystemClock.isSynchronised : CheckDelegation.request?.isClockSynchronised {
        case true?: report.add("clock", .ok, "synchronized by NTP")
        case false?:
            report.add(
                "clock", .note, "not synchronized",
                hint: "tokens, certificates and requests between nodes need the right time: run chrony or systemd-timesyncd (on the host, for a container)")
        case nil: report.add("clock", .note, "the kernel does not report whether it is synchronized")
        }
    }
}
