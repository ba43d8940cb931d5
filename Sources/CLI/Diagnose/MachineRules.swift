// What a server needs of its machine, and what that is worth: limits, sysctls and the cgroup against the configuration. Pure.

internal import PikoConfig
internal import PikoServerSettings
internal import PikoTelemetry

/// What was found; nil: it could not be read.
struct MachineFacts {
    var descriptors: ProcessLimit?
    var lockedMemory: ProcessLimit?
    /// Sysctls by their names, "net.core.somaxconn".
    var sysctls: [String: [UInt64]] = [:]
    var socketPages: UInt64?
    /// Set while the kernel throttles TCP.
    var socketWarning: String?
    /// The least limit on the way from the process's cgroup to the root; nil: none.
    var groupMemory: UInt64?
    /// The same for processes and threads.
    var groupTasks: UInt64?
    /// Processors that the process may use.
    var processors = 1
    var workers = 1

    /// What the kernel counts in pages is in pages of this size.
    var pageBytes: UInt64 = 4_096

    /// The sysctls that are looked at.
    static let sysctlNames = [
        "fs.pipe-max-size", "fs.pipe-user-pages-soft", "fs.pipe-user-pages-hard", "net.core.somaxconn", "net.ipv4.tcp_max_syn_backlog",
        "net.ipv4.ip_local_port_range", "net.ipv4.tcp_mem", "net.core.rmem_max", "net.core.wmem_max",
    ]
}

/// Judges.
enum MachineRules {
    typealias Check = Diagnosis.Check

    /// Descriptors with which a process hardly runs, and with which it serves few.
    private static let descriptorsLeast: UInt64 = 256
    private static let descriptorsFew: UInt64 = 8_192
    /// A worker uses no more (`Supervisor/WorkerChoice.swift`).
    private static let descriptorsMost: UInt64 = 65_536
    /// What a worker's pipes take when all are in use: 64 of one MiB (`LoopLimits`).
    private static let pipeBytes: UInt64 = 64 * 1_048_576
    private static let processMemory: UInt64 = 64 * 1_048_576
    /// The supervisor, its threads, its helpers and an operator's command.
    private static let otherTasks: UInt64 = 16

    static func checks(_ facts: MachineFacts, _ config: ServerConfig) -> [Check] {
        [
            descriptors(facts, config), lockedMemory(facts), pipes(facts), backlog(facts), ports(facts), socketMemory(facts), gossip(facts),
            memory(facts), tasks(facts), processors(facts),
        ]
    }

    static func descriptors(_ facts: MachineFacts, _ config: ServerConfig) -> Check {
        let name = "descriptors"
        guard let limit = facts.descriptors else { return unread(name) }
        let hint = "raise the hard limit: ulimit -Hn, LimitNOFILE= in systemd, or --ulimit nofile= for a container"
        guard let hard = limit.hard else { return Check(name, .ok, "no limit; a worker uses \(descriptorsMost) at most") }
        let each = min(hard, descriptorsMost)
        let reserve = min(each / 4, max(64, each / 16))
        let room = (each - reserve) * UInt64(facts.workers)
        let soft = limit.soft.map(String.init) ?? "none"
        let text = "\(hard) per process (raised from the soft limit of \(soft)): room for \(room) connections with \(facts.workers) workers"
        let entrances = [config.proxy.entrance, config.upstream.entrance, config.admin.entrance]
        let wanted = entrances.reduce(0) { $0 + UInt64($1.connectionsMax) }
        if hard < descriptorsLeast { return Check(name, .fail, text, hint: hint) }
        if wanted > room { return Check(name, .warn, "\(text), and limits.max_connections allow \(wanted)", hint: hint) }
        return Check(name, hard < descriptorsFew ? .warn : .ok, text, hint: hard < descriptorsFew ? hint : "")
    }

    static func lockedMemory(_ facts: MachineFacts) -> Check {
        guard let limit = facts.lockedMemory else { return unread("locked memory") }
        guard let hard = limit.hard else { return Check("locked memory", .ok, "no limit") }
        return Check(
            "locked memory", .note, "\(KernelText.bytes(hard)): enough if the io_uring check above passed",
            hint: "if io_uring fails for lack of memory, raise ulimit -l or LimitMEMLOCK= in systemd")
    }

    static func pipes(_ facts: MachineFacts) -> Check {
        let name = "pipes"
        guard let size = facts.sysctls["fs.pipe-max-size"]?.first, let soft = facts.sysctls["fs.pipe-user-pages-soft"]?.first,
            let hard = facts.sysctls["fs.pipe-user-pages-hard"]?.first
        else { return unread(name) }
        let pipePages = pipeBytes / facts.pageBytes
        let wanted = pipePages * UInt64(facts.workers)
        let limits = "soft \(soft == 0 ? "none" : "\(soft)"), hard \(hard == 0 ? "none" : "\(hard)")"
        let text = "up to \(KernelText.bytes(size)) each; pages per user: \(limits); \(facts.workers) workers need up to \(wanted)"
        if size < 1_048_576 || (soft != 0 && soft < pipePages) || (hard != 0 && hard < pipePages) {
            return Check(
                name, .warn, text,
                hint: """
                    above these limits, data is copied, which uses more CPU: sysctl -w fs.pipe-max-size=1048576 \
                    fs.pipe-user-pages-soft=\(wanted) fs.pipe-user-pages-hard=0
                    """)
        }
        if soft != 0, soft < wanted {
            return Check(
                name, .note, text, hint: "when many streams are spliced at once, pipes are smaller: sysctl -w fs.pipe-user-pages-soft=\(wanted)")
        }
        return Check(name, .ok, text)
    }

    static func backlog(_ facts: MachineFacts) -> Check {
        guard let queue = facts.sysctls["net.core.somaxconn"]?.first else { return unread("backlog") }
        let handshakes = facts.sysctls["net.ipv4.tcp_max_syn_backlog"]?.first
        let isSmall = queue < 1_024 || (handshakes ?? .max) < 512
        return Check(
            "backlog", isSmall ? .note : .ok,
            "net.core.somaxconn \(queue), net.ipv4.tcp_max_syn_backlog \(handshakes.map(String.init) ?? "unknown")",
            hint: isSmall
                ? "in a burst of connections, clients wait a second or more: sysctl -w net.core.somaxconn=4096 net.ipv4.tcp_max_syn_backlog=4096" : "")
    }

    static func ports(_ facts: MachineFacts) -> Check {
        guard let range = facts.sysctls["net.ipv4.ip_local_port_range"], range.count == 2, range[1] >= range[0] else { return unread("local ports") }
        let count = range[1] - range[0] + 1
        return Check(
            "local ports", count < 10_000 ? .note : .ok, "\(count) (net.ipv4.ip_local_port_range \(range[0]) to \(range[1]))",
            hint: count < 10_000
                ? "each connection to another node needs a local port: sysctl -w net.ipv4.ip_local_port_range=\"10240 65535\"" : "")
    }

    static func socketMemory(_ facts: MachineFacts) -> Check {
        if let warning = facts.socketWarning { return Check("socket memory", .warn, "under pressure", hint: warning) }
        guard let pages = facts.sysctls["net.ipv4.tcp_mem"], pages.count == 3 else { return unread("socket memory") }
        let text = "pressure begins at \(KernelText.bytes(pages[1] * facts.pageBytes)), the maximum is \(KernelText.bytes(pages[2] * facts.pageBytes))"
            + (facts.socketPages.map { "; in use: \(KernelText.bytes($0 * facts.pageBytes))" } ?? "")
        return Check("socket memory", .ok, text)
    }

    static func gossip(_ facts: MachineFacts) -> Check {
        guard let receive = facts.sysctls["net.core.rmem_max"]?.first, let send = facts.sysctls["net.core.wmem_max"]?.first else {
            return unread("UDP buffers")
        }
        let isSmall = receive < 212_992 || send < 212_992
        return Check(
            "UDP buffers", isSmall ? .note : .ok, "net.core.rmem_max \(receive), net.core.wmem_max \(send)",
            hint: isSmall ? "gossip of a large cluster may be dropped: sysctl -w net.core.rmem_max=212992 net.core.wmem_max=212992" : "")
    }

    static func memory(_ facts: MachineFacts) -> Check {
        guard let limit = facts.groupMemory else { return Check("cgroup memory", .ok, "no limit") }
        let least = processMemory * UInt64(facts.workers + 1)
        return Check(
            "cgroup memory", limit < least ? .warn : .ok, "\(KernelText.bytes(limit)) for \(facts.workers) workers and the supervisor",
            hint: limit < least ? "the kernel may kill workers under load: allow \(KernelText.bytes(least)), or lower server.workers" : "")
    }

    static func tasks(_ facts: MachineFacts) -> Check {
        let name = "cgroup tasks"
        guard let limit = facts.groupTasks else { return Check(name, .ok, "no limit") }
        let text = "\(limit) processes and threads for \(facts.workers) workers"
        // Old and new workers run side by side in an upgrade.
        let wanted = 2 * UInt64(facts.workers) + otherTasks
        guard limit < wanted else { return Check(name, .ok, text) }
        let hint = "workers may fail to start: allow \(wanted) (--pids-limit for a container, TasksMax= in systemd), or lower server.workers"
        return Check(name, limit <= UInt64(facts.workers) ? .fail : .warn, text, hint: hint)
    }

    static func processors(_ facts: MachineFacts) -> Check {
        let isMany = facts.workers > facts.processors
        return Check(
            "processors", isMany ? .note : .ok, "\(facts.processors) for \(facts.workers) workers (affinity and cgroup quota count)",
            hint: isMany ? "more workers than CPUs add no speed: set server.workers to 0 for one worker per CPU" : "")
    }

    private static func unread(_ name: String) -> Check { Check(name, .note, "can't be read here") }
}
